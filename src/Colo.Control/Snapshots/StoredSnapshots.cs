using Colo.Contracts;

namespace Colo.Control;

/// <summary>Interprets the metadata and the status of a snapshot object.</summary>
public static class StoredSnapshots
{
    /// <summary>An ID that the nodes have confirmed is final, even if `kubectl replace` drops the annotation.</summary>
    public static string? RecordedId(this ReplicatedVolumeSnapshot snapshot) =>
        snapshot.Status?.Id ?? snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.IdAnnotation);

    public static string? AnnotatedWith(this ReplicatedVolumeSnapshot snapshot, string key) =>
        snapshot.Metadata.Annotations?.GetValueOrDefault(key);

    /// <summary>The phase Deleting is stored before anything is removed, so a later restore cannot stop a removal that has begun.</summary>
    public static bool IsBeingRemoved(this ReplicatedVolumeSnapshot snapshot) =>
        snapshot is { Metadata.DeletionTimestamp: not null, Status.Phase: SnapshotPhase.Deleting };

    public static bool HasCompleteBackup(this ReplicatedVolumeSnapshot snapshot) =>
        IsWhole(snapshot.Status?.Backup) && !snapshot.HasChangedTarget();

    public static bool HasChangedTarget(this ReplicatedVolumeSnapshot snapshot) =>
        snapshot.Status?.Backup is { } backup && backup.Target != snapshot.Spec.BackupTarget;

    public static bool IsWhole(this BackupStatus? backup) => backup is { Reference: not null, Damage: null };

    /// <summary>The backup lacks only the blocks that no copy of its snapshot could read.</summary>
    public static bool HasGaps(this BackupStatus? backup) => backup is { Damage.Reason: UnreadableBlocks.Reason };

    /// <summary>The backup has lost a part, and the spec accepts the rest.</summary>
    public static bool IsSalvaged(this SnapshotSpec spec, BackupStatus? backup) =>
        spec.SkipDamaged == true && backup is { Damage.LostBytes: > 0 } && backup.Target == spec.BackupTarget;

    /// <summary>Joins names for a message of limited length.</summary>
    public static string Listed(IReadOnlyCollection<string> names) =>
        string.Join(", ", names.Order(StringComparer.Ordinal).Take(3)) + (names.Count > 3 ? $" and {names.Count - 3} more" : "");
}
