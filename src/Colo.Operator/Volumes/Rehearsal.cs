using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;

namespace Colo.Operator.Volumes;

/// <summary>
/// Plans one volume without acting. A standby's first reconcile is often a failover, and loading that code would add a second to it.
/// </summary>
internal sealed class Rehearsal(IKubernetes api, ClusterWatch cluster, NodeInventory nodes, TimeProvider time, ILogger<Rehearsal> log)
{
    private static readonly TimeSpan VolumeCheck = TimeSpan.FromSeconds(1);

    /// <summary>Returns when it is cancelled.</summary>
    public async Task RunAsync(CancellationToken token)
    {
        await cluster.Heard.WaitAsync(token);
        Resource<ReplicatedVolume>? volume;
        while ((volume = cluster.Volumes.FirstOrDefault(v => v.Value.Status?.Phase == VolumePhase.Protected)) is null)
        {
            await Task.Delay(VolumeCheck, time, token);
        }

        try
        {
            await PlanAsync(volume, token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            log.RehearsalFailed(e, volume.Key);
        }

        await Task.Delay(Timeout.Infinite, token);
    }

    private async Task PlanAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        string uid = volume.Value.DataUid;
        VolumeRecordObject record = new(api, volume.Key.Namespace, volume.Key.Name, uid);
        VolumeReconciler reconciler =
            new(uid, new VolumeAgents(cluster.Agents, volume.Id()), record, new() { Arbiter = ArbiterLocation.Kubernetes }, time);
        ReconcileRequest request = new(volume.Value, new()) { Candidates = nodes.Facts() };
        await reconciler.PlanAsync(request, await reconciler.ObserveAsync(request, token), token);
    }
}
