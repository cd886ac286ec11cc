using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Volumes;

/// <summary>A volume that is recreated under the same name, or that adopts former copies, gets a new session.</summary>
internal sealed class VolumeSessions(
    IKubernetes api, IAgents agents, ClusterWatch cluster, OperatorOptions options, TimeProvider time, ILogger<VolumeSessions> log)
{
    private readonly ConcurrentDictionary<ObjectKey, VolumeSession> sessions = new();

    private readonly ReconcilerOptions reconcilerOptions = new()
    {
        Arbiter = ArbiterLocation.Kubernetes,
        GuestTcp = options.GuestTcp,
        GuestAddress = options.GuestAddress.Length > 0 ? options.GuestAddress : null,
        DeadNodeGrace = options.DeletionGrace,
        IsStillSilent = (uid, primary, token) => cluster.IsStillSilentAsync(uid, primary, token),
    };

    public int Count => sessions.Count;

    /// <summary>Begins a reconcile with the cached volume. Null: the volume is gone, and its session is forgotten.</summary>
    public VolumeSession? Begin(ObjectKey key)
    {
        if (cluster.VolumeOrImpostor(key) is not { } informed)
        {
            sessions.TryRemove(key, out _);
            return null;
        }

        VolumeSession session = Of(informed, cluster.RecordBeforeRestore(informed.Uid));
        session.Begin(informed);
        return session;
    }

    /// <param name="beforeRestore">A newer record than the stored one. Only a new session needs it.</param>
    public VolumeSession Of(Resource<ReplicatedVolume> volume, VolumeRecord? beforeRestore = null)
    {
        string uid = volume.Value.DataUid;
        if (sessions.TryGetValue(volume.Key, out VolumeSession? known))
        {
            if (known.Uid == uid && known.Volume.Uid == volume.Uid)
            {
                return known;
            }

            log.VolumeRecreated(volume.Key.ToString(), uid, known.Uid);
        }

        ReconcileRecordStore record =
            new(new VolumeRecordObject(api, volume.Key.Namespace, volume.Key.Name, uid) { DamagedCountsAsLost = true }, time);
        VolumeReconciler reconciler = new(uid, new VolumeAgents(agents, volume.Id()), record, reconcilerOptions, time);
        if (beforeRestore?.Uid == uid)
        {
            reconciler.Remember(beforeRestore);
        }

        VolumeSession session = new(uid, reconciler, record) { PublishedAt = time.GetTimestamp() };
        sessions[volume.Key] = session;
        return session;
    }
}
