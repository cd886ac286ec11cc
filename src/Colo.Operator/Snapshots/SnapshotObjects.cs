using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>Interprets a snapshot object of the cluster. <see cref="StoredSnapshots"/> has the rules that need no cluster.</summary>
internal static class SnapshotObjects
{
    /// <summary>Finalizer on a snapshot. Keeps the object until its volume's nodes and its backup target have given it up.</summary>
    public const string Finalizer = "colo.dev/snapshot";

    public static string? RecordedId(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.RecordedId();

    public static string? AnnotatedWith(this Resource<ReplicatedVolumeSnapshot> snapshot, string key) => snapshot.Value.AnnotatedWith(key);

    public static bool HasCompleteBackup(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.HasCompleteBackup();

    public static bool HasChangedTarget(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.HasChangedTarget();

    public static bool IsBeingRemoved(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.IsBeingRemoved();

    public static ObjectKey? KeyOfVolume(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Spec.Volume is { } name ? new(snapshot.Key.Namespace, name) : null;

    public static bool AwaitsCut(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot is { IsBeingDeleted: false, Value.Spec.Volume: not null } && snapshot.RecordedId() is null;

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
}
