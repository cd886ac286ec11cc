using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation;

/// <summary>
/// A primary records its secondary as Stale by itself, and may change no other field of the status. Those fields still claim protection
/// until an operator writes them. This class corrects them, in the JSON, so that all output formats agree and keep unknown fields.
/// </summary>
internal static class RecordedStatus
{
    /// <returns>A corrected copy, or the same object if its record has a secondary in sync.</returns>
    public static JsonObject Of(JsonObject volume)
    {
        if (volume["status"] is not JsonObject stored || Text(stored, "secondaryState") is null or nameof(SecondaryState.InSync))
        {
            return volume;
        }

        JsonObject copy = volume.DeepClone().AsObject(), status = copy["status"]!.AsObject();
        (string? state, string? secondary) = (Text(status, "secondaryState"), Text(status, "currentSecondary"));
        bool isSyncing = state == nameof(SecondaryState.Syncing);
        string volumeState = isSyncing ? nameof(VolumeState.Syncing) : nameof(VolumeState.SecondaryLost);
        string message = (string.IsNullOrEmpty(secondary) ? "the record has no secondary" : $"the record says that {secondary} is {state}")
            + ". No operator has updated the status since";
        foreach (JsonObject replica in Entries(status, "replicas", "node", secondary))
        {
            replica["inSync"] = false;
        }

        foreach (JsonObject claim in Entries(status, "conditions", "type", ConditionType.Protected).Where(c => Text(c, "status") == "True"))
        {
            Set(claim, "False", volumeState);
        }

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
