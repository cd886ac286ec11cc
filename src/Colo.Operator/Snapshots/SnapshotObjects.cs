using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>Interprets the metadata and the status of a snapshot object.</summary>
internal static class SnapshotObjects
{
    /// <summary>Finalizer on a snapshot. Keeps the object until its volume's nodes and its backup target have given it up.</summary>
    public const string Finalizer = "colo.dev/snapshot";

    /// <summary>An ID that the nodes have confirmed is final, even if `kubectl replace` drops the annotation.</summary>
    public static string? RecordedId(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Status?.Id ?? snapshot.AnnotatedWith(ReplicatedVolumeSnapshot.IdAnnotation);

    public static string? AnnotatedWith(this Resource<ReplicatedVolumeSnapshot> snapshot, string key) =>
        snapshot.Value.Metadata.Annotations?.GetValueOrDefault(key);

    public static ObjectKey? KeyOfVolume(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Spec.Volume is { } name ? new(snapshot.Key.Namespace, name) : null;

    public static bool AwaitsCut(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot is { IsBeingDeleted: false, Value.Spec.Volume: not null } && snapshot.RecordedId() is null;

    public static bool HasCompleteBackup(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        IsWhole(snapshot.Value.Status?.Backup) && !snapshot.HasChangedTarget();

    public static bool IsWhole(this BackupStatus? backup) => backup is { Reference: not null, Damage: null };

    /// <summary>The backup lacks only the blocks that no copy of its snapshot could read.</summary>
    public static bool HasGaps(this BackupStatus? backup) => backup is { Damage.Reason: UnreadableBlocks.Reason };

    /// <summary>The backup has lost a part, and the spec accepts the rest.</summary>
    public static bool IsSalvaged(this SnapshotSpec spec, BackupStatus? backup) =>
        spec.SkipDamaged == true && backup is { Damage.LostBytes: > 0 } && backup.Target == spec.BackupTarget;

    /// <summary>True if it names the backup that <paramref name="original"/> owns, and may read it.</summary>
    public static bool IsImportOf(
        this Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolumeSnapshot> original, string operatorNamespace) =>
        original.Value is { Spec.Backup: null, Status.Backup: { Reference: { } reference, Target: var target } }
        && (snapshot.Value.Spec.Backup, snapshot.Value.Spec.BackupTarget) == (reference, target)
        && StoredBackup.NamespaceIn(reference) == original.Key.Namespace
        && (snapshot.Key.Namespace == original.Key.Namespace || snapshot.Key.Namespace == operatorNamespace);

    /// <summary>The request for a check that has no answer yet.</summary>
    public static string? RequestedCheck(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.AnnotatedWith(BackupCheck.RequestAnnotation) is [_, ..] text
        && string.Concat(text.EnumerateRunes().Take(BackupCheck.MaxRequestLength)) is var request
        && request != snapshot.Value.Status?.Backup?.Check?.Request
            ? request
            : null;

    public static bool HasChangedTarget(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Status?.Backup is { } backup && backup.Target != snapshot.Value.Spec.BackupTarget;

    /// <summary>The phase Deleting is stored before anything is removed, so a later restore cannot stop a removal that has begun.</summary>
    public static bool IsBeingRemoved(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot is { IsBeingDeleted: true, Value.Status.Phase: SnapshotPhase.Deleting };

    /// <summary>Only the finalizers of others keep the object.</summary>
    public static bool IsReleased(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.IsBeingDeleted && snapshot.Metadata.Finalizers?.Contains(Finalizer) != true;

    public static VolumeCondition? Protection(this SnapshotStatus? status) =>
        status?.Conditions.FirstOrDefault(condition => condition.Type == ConditionType.Protected);

    /// <summary>It was taken, and has fewer copies than its volume should have, and no backup.</summary>
    public static bool LacksCopy(this SnapshotStatus? status) =>
        status is not { Phase: SnapshotPhase.Deleting }
        && status.Protection()
            is { Status: "False", Reason: not (SnapshotReason.NotTaken or SnapshotReason.SingleCopy or SnapshotReason.OnlyInBackup) };

    /// <summary>Joins names for a message of limited length.</summary>
    public static string Listed(IReadOnlyCollection<string> names) =>
        string.Join(", ", names.Order(StringComparer.Ordinal).Take(3)) + (names.Count > 3 ? $" and {names.Count - 3} more" : "");
}
