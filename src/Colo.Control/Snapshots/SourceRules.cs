using Colo.Contracts;

namespace Colo.Control;

/// <summary>Decides whether a volume may copy the snapshot that spec.source.snapshot names, and from which place.</summary>
/// <remarks>Each name is that of the snapshot, as a message shows it.</remarks>
public static class SourceRules
{
    public static bool Fits(ReplicatedVolumeSnapshot snapshot, ReplicatedVolume volume) =>
        volume.Spec.Size.Bytes >= (snapshot.Status?.Size?.Bytes ?? 0);

    /// <summary>Why the volume cannot copy the snapshot, wherever that is. Null if it can.</summary>
    public static SourceSnapshot? Refusal(string name, ReplicatedVolumeSnapshot? snapshot, ReplicatedVolume volume) =>
        snapshot is null || snapshot.IsBeingRemoved()
            ? new(null, $"The snapshot {name} does not exist. Create it, or name another snapshot of the same namespace.")
        : Fits(snapshot, volume) ? null
        : new(null, $"The volume is smaller than the snapshot {name}. It needs a size of {snapshot.Status!.Size}.");

    /// <summary>Null if no node that answers holds the snapshot, or if it must be read from its backup.</summary>
    /// <param name="formerNode">Another location restarts the reader, so this node stays unless a copy is damaged.</param>
    public static SnapshotLocation? OnNodes(ReplicatedVolumeSnapshot snapshot, ObservedSnapshot? local, string? formerNode = null) =>
        local is null || PrefersBackup(snapshot, local) ? null
        : (local.Locations.FirstOrDefault(one => one.Node == formerNode && local.Unprotected is null) ?? local.Locations[0])
            .Among(local.Locations);

    public static bool IsInBackup(ReplicatedVolumeSnapshot snapshot) =>
        snapshot.HasCompleteBackup() || snapshot.Spec.IsSalvaged(snapshot.Status?.Backup);

    /// <summary>The answer for a snapshot that is neither on a node nor in a backup.</summary>
    public static SourceSnapshot Unreadable(string name, SnapshotStatus? status)
    {
        string cause =
            status is { Phase: SnapshotPhase.Pending or SnapshotPhase.Unavailable } ? status.Message : "no node that has it answers";
        return new(null, $"The snapshot {name} cannot be read yet: {cause}.");
    }

    /// <summary>True if the backup has blocks that the nodes have lost, or if the spec accepts its gaps.</summary>
    private static bool PrefersBackup(ReplicatedVolumeSnapshot snapshot, ObservedSnapshot local) =>
        snapshot.Status?.Backup is var backup && backup.HasGaps()
            ? snapshot.Spec.IsSalvaged(backup)
            : local.Loss is not null && snapshot.HasCompleteBackup();
}
