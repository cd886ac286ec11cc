using Colo.Contracts;

namespace Colo.Control;

public enum RebuildStep
{
    Refused,

    /// <summary>The primary detaches the copy and records it as Stale.</summary>
    Detach,

    /// <summary>The primary copies all blocks. Meanwhile the secondary keeps its previous content, if that fits into its buffer.</summary>
    Fill,

    /// <summary>The copy is damaged, or may have writes that the primary lacks. A new one replaces it.</summary>
    SetAside,
}

public sealed record RebuildProgress(RebuildStep Step, string Reason);

/// <summary>A full resync keeps the old content, which may be the only complete copy if the primary fails.</summary>
internal static class Rebuild
{
    /// <summary>Call this only while the primary serves under the record's term.</summary>
    public static RebuildProgress Locate(string node, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (node == record.Primary)
        {
            return Refused($"{node} is the primary: switch over to {record.Secondary} first");
        }

        if (!record.ReplicatesTo(node) || secondary is null)
        {
            return Refused($"{node} is not the secondary of this volume");
        }

        if (!secondary.Answers)
        {
            return Refused($"{node} does not answer");
        }

        if (node != record.Secondary && (!FurtherSecondaries.MayAttach(record, primary) || primary.IsAgentOutdated))
        {
            return Refused($"{node} can be resynced when {record.Secondary} is in sync, and the agent on {primary.Node} is up to date");
        }

        return Replacement.IsAttached(record, primary, node) || record.IsInSync(node)
            ? new(RebuildStep.Detach, $"{primary.Node} detaches {node} for a full resync")
            : secondary.State == ReplicaState.Faulted
            ? new(RebuildStep.SetAside, $"{node}'s copy is damaged ({secondary.Error}). It is set aside, and a new one is created")
            : secondary.IsPrimaryOf(record.Term)
            ? new(RebuildStep.SetAside, $"{node}'s copy was a primary of this term. It is set aside, and a new one is created")
            : !Descends(primary, secondary)
            ? new(RebuildStep.SetAside,
                $"{node}'s copy may have writes that {primary.Node} lacks. It is set aside, and a new one is created")
            : new(RebuildStep.Fill, $"{node} gets a full resync"
                + (node == record.Secondary ? $". Until it ends, only {primary.Node} has a complete copy" : ""));
    }

    /// <summary>False: the generations or sync points show that the primary's content does not descend from the secondary's.</summary>
    public static bool Descends(ObservedReplica primary, ObservedReplica secondary)
    {
        string? latest = secondary.Content.Length > 0 ? secondary.Content : secondary.FormerContents.FirstOrDefault();

        // A copy can rejoin as a further peer without the other secondary learning of it. Its later sync points are no loss.
        bool wasReverted = primary.FormerPeers.Any(peer => peer.Node == secondary.Node && peer.SyncPoint < secondary.ContentSyncPoint
            && (peer.Content == secondary.Content || !secondary.FormerContents.Contains(peer.Content)));
        return !wasReverted
            && (latest is null || primary.Content.Length == 0 || primary.FormerContents.Prepend(primary.Content).Contains(latest));
    }

    public static VolumeAction[] Actions(
        RebuildProgress progress, VolumeRecord record, ObservedReplica primary, ObservedReplica secondary) =>
            progress.Step switch
    {
        RebuildStep.Detach => [Replacement.Detach(record, primary, secondary.Node)],
        RebuildStep.SetAside =>
        [
            // Only a user deletes writes that the primary lacks.
            new VolumeAction.DeleteReplica(secondary.Node, Math.Max(record.Term, secondary.Term), record)
            {
                MayHaveOwnWrites = !Descends(primary, secondary),
            },
        ],
        RebuildStep.Fill =>
        [
            new VolumeAction.PrepareSecondary(secondary.Node, record.Term, primary.Node),
            new VolumeAction.StartSecondary(secondary.Node, record.Term),
            primary.State == ReplicaState.Prepared
                ? new VolumeAction.StartPrimary(primary.Node, record.Term, secondary.Node, IsFull: true)
                : new VolumeAction.AttachSecondary(primary.Node, record.Term, secondary.Node, IsFull: true),
        ],
        _ => throw new InvalidOperationException($"step {progress.Step} has no action"),
    };

    private static RebuildProgress Refused(string reason) => new(RebuildStep.Refused, reason);
}
