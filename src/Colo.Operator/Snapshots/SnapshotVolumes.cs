using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Snapshots;

/// <param name="Holders">The nodes of the volume's finalizers.</param>
internal sealed record SnapshotVolume(
    Resource<ReplicatedVolume> Volume, SnapshotReconciler Reconciler, IVolumeRecordStore Record, IReadOnlyList<string> Holders)
{
    /// <summary>It has a record, or a node may have a copy.</summary>
    public bool IsPlaced { get; init; }
}

/// <summary>Keeps one <see cref="SnapshotReconciler"/> for each volume that has needed one. Thread-safe.</summary>
internal sealed class SnapshotVolumes(IKubernetes api, IAgents agents, ClusterWatch cluster, SnapshotWatch watch, TimeProvider time)
{
    private readonly ConcurrentDictionary<ObjectKey, (SnapshotReconciler Reconciler, IVolumeRecordStore Record)> known = new();

    /// <summary>Null if the volume does not exist, or if its copies are being deleted.</summary>
    public SnapshotVolume? Find(ObjectKey key)
    {
        if (cluster.Volume(key) is not { } volume || volume is { IsBeingDeleted: true, Value.Status.Phase: VolumePhase.Deleting })
        {
            return null;
        }

        string uid = volume.Value.DataUid;
        (SnapshotReconciler reconciler, IVolumeRecordStore record) =
            known.AddOrUpdate(key, _ => Open(key, uid), (_, present) => present.Reconciler.Uid == uid ? present : Open(key, uid));

        // The layer of an unknown snapshot looks like an orphan, which a former copy would give up. So those copies are left alone.
        IReadOnlyList<string> holders = VolumeFinalizers.NodesOf(volume.Metadata.Finalizers, cluster.KnownNodes);
        return new(volume, reconciler, record, watch.MayLackSnapshotsOf(volume) ? [] : holders)
        {
            IsPlaced = holders.Count > 0 || volume.Value.Status?.RecordRevision is not null,
        };
    }

    /// <inheritdoc cref="ClusterWatch.IsUnknown"/>
    public bool IsUnknown(ObjectKey key) => cluster.IsUnknown(key);

    public void Forget(ObjectKey key) => known.TryRemove(key, out _);

    private (SnapshotReconciler Reconciler, IVolumeRecordStore Record) Open(ObjectKey key, string uid)
    {
        VolumeRecordObject record = new(api, key.Namespace, key.Name, uid) { DamagedCountsAsLost = true };
        return (new(uid, new VolumeAgents(agents, new VolumeId(key.Namespace, key.Name, uid)), record, time), record);
    }
}
