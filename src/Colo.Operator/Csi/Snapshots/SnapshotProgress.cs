using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The state of a ReplicatedVolumeSnapshot in the terms of CSI.</summary>
internal static class SnapshotProgress
{
    /// <summary>Its content is fixed, so an application may go on. Its upload may still run.</summary>
    public static bool IsTaken(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Status is { Time: not null } or { Phase: SnapshotPhase.Ready };

    public static bool IsReady(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot is { IsBeingDeleted: false, Value.Status.Phase: SnapshotPhase.Ready };

    public static DateTimeOffset Time(this Resource<ReplicatedVolumeSnapshot> snapshot) =>
        snapshot.Value.Status?.Time ?? snapshot.Value.Metadata.CreationTimestamp.GetValueOrDefault();

    /// <summary>0 if it is unknown.</summary>
    public static long SizeBytes(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.Status?.Size?.Bytes ?? 0;

    public static string WhyNotReady(this Resource<ReplicatedVolumeSnapshot> snapshot) => snapshot.Value.Status switch
    {
        _ when snapshot.IsBeingDeleted => $"The snapshot {snapshot.Key} is being deleted.",
        { Phase: SnapshotPhase.Uploading, Backup: { Reason: not null } backup } =>
            $"The backup of the snapshot {snapshot.Key} failed ({backup.Reason}), and is repeated: {backup.Message}",
        { } status => $"The snapshot {snapshot.Key} is {status.Phase}: {status.Message}",
        null => $"The operator has not handled the snapshot {snapshot.Key} yet.",
    };
}
