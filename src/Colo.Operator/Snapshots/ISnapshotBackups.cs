using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>
/// The backups of snapshots that have spec.backupTarget. There is no such service if the operator has no target. The calls return
/// quickly, report failures in their results, and never write the object's status.
/// </summary>
internal interface ISnapshotBackups
{
    /// <summary>Starts or continues the upload, or looks up spec.backup. Once there is a reference, it follows its checks.</summary>
    /// <param name="snapshot">It has been taken, or has spec.backup. Its status holds the last result.</param>
    /// <param name="volume">Null if the object names none, or if it is gone.</param>
    /// <param name="local">Null if no node that answers holds the snapshot. Before an upload, it has the definition of the VM.</param>
    Task<BackupProgress> AdvanceAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, Resource<ReplicatedVolume>? volume, ObservedSnapshot? local, CancellationToken token);

    /// <summary>Ends the upload of a deleted object, and forgets its backup. It is repeated until it returns true.</summary>
    Task<bool> ReleaseAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token);

    /// <summary>The export of status.backup.reference for a restore, or why there is none. Called in each reconcile of the fill.</summary>
    /// <param name="isRandom">The reader wants only parts of it.</param>
    Task<SourceSnapshot> LocateAsync(Resource<ReplicatedVolumeSnapshot> snapshot, bool isRandom, CancellationToken token);
}
