using System.Globalization;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation;

/// <summary>
/// A primary records a secondary as Stale by itself, and may change no other field of the status. Those fields still claim protection
/// until an operator writes them. This class corrects them, in the JSON, so that all output formats agree and keep unknown fields.
/// </summary>
internal static class RecordedStatus
{
    /// <returns>A corrected copy, or the same object if all secondaries of its record are in sync.</returns>
    public static JsonObject Of(JsonObject volume)
    {
        if (volume["status"] is not JsonObject stored || Text(stored, "secondaryState") is not { } firstState)
        {
            return volume;
        }

        (string? Node, string? State)[] secondaries =
        [
            (Text(stored, "currentSecondary"), firstState),
            .. (stored["otherSecondaries"] as JsonArray ?? []).OfType<JsonObject>().Select(one => (Text(one, "node"), Text(one, "state"))),
        ];
        (string? Node, string? State)[] behind = [.. secondaries.Where(one => one.State != nameof(SecondaryState.InSync))];
        if (behind is not [var (secondary, state), ..])
        {
            return volume;
        }

        JsonObject copy = volume.DeepClone().AsObject(), status = copy["status"]!.AsObject();
        bool isSyncing = state == nameof(SecondaryState.Syncing);
        string volumeState = isSyncing ? nameof(VolumeState.Syncing) : nameof(VolumeState.SecondaryLost);
        string message = (string.IsNullOrEmpty(secondary) ? "the record has no secondary" : $"the record says that {secondary} is {state}")
            + ". No operator has updated the status since";
        foreach (JsonObject replica in behind.SelectMany(one => Entries(status, "replicas", "node", one.Node)))
        {
            replica["inSync"] = false;
        }

        // The target of a move is behind, although no wanted copy is missing.
        int inSync = 1 + secondaries.Length - behind.Length;
        if (int.TryParse(Text(status, "copiesInSync"), CultureInfo.InvariantCulture, out int claimed) && claimed > inSync)
        {
            status["copiesInSync"] = inSync;
            if (!int.TryParse(volume["spec"]?["replicas"]?.ToString(), CultureInfo.InvariantCulture, out int wanted) || inSync < wanted)
            {
                Revoke(ConditionType.FullyReplicated, isSyncing ? ConditionReason.Syncing : ConditionReason.CopyUnavailable);
            }
        }

        if (inSync > 1)
        {
            return copy;
        }

        Revoke(ConditionType.Protected, volumeState);
        if (Text(status, "phase") == nameof(VolumePhase.Protected))
        {
            status["phase"] = isSyncing ? nameof(VolumePhase.Syncing) : nameof(VolumePhase.Degraded);
            status["message"] = message;
            string type = isSyncing ? ConditionType.Resyncing : ConditionType.Degraded;
            foreach (JsonObject condition in Entries(status, "conditions", "type", type))
            {
                Set(condition, "True", isSyncing ? ConditionReason.CopyRuns : volumeState);
            }
        }

        return copy;

        void Revoke(string type, string reason)
        {
            foreach (JsonObject claim in Entries(status, "conditions", "type", type).Where(c => Text(c, "status") == "True"))
            {
                Set(claim, "False", reason);
            }
        }

        // The record does not say when it changed. The last write of the status is the earliest possible time.
        void Set(JsonObject condition, string value, string reason)
        {
            (condition["status"], condition["reason"], condition["message"]) = (value, reason, message);
            condition["lastTransitionTime"] = Text(status, "lastUpdateTime") ?? Text(condition, "lastTransitionTime");
        }
    }

    private static IEnumerable<JsonObject> Entries(JsonObject status, string list, string key, string? value) =>
        (status[list] as JsonArray ?? []).OfType<JsonObject>().Where(entry => Text(entry, key) == value);

    private static string? Text(JsonObject parent, string field) => parent[field]?.ToString();
}
