using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Adoption;
using Colo.Operator.Volumes.Consumers;
using Colo.Operator.Volumes.Requests;

namespace Colo.Operator.Volumes;

/// <summary>Collects what the plan of a volume depends on, apart from its record and its agents.</summary>
internal sealed class VolumeInputs(
    ClusterWatch cluster, NodeInventory nodes, RequestHandler requestHandler, PodChecker pods, FormerCopies former,
    IEnumerable<IVolumeInput> features)
{
    public async Task<(ReconcileRequest Request, VolumeRequests Requests)> ReadAsync(
        VolumeSession session, VolumeRecord? cached, CancellationToken token)
    {
        VolumeRequests requests = requestHandler.Read(session, cached);
        Resource<ReplicatedVolume> volume = session.Volume;
        ReconcileRequest request = new(volume.Value, requests.ToIntent(volume.IsBeingDeleted && !DeletionGuard.Holds(volume)))
        {
            Holders = VolumeFinalizers.NodesOf(
                volume.Metadata.Finalizers, [.. cluster.KnownNodes, .. NamedIn(volume.Value.Status), .. AwaitedNodesOf(volume)]),
            Candidates = nodes.Facts(),
            UnheardNodes = cluster.UnheardNodesFor(volume),
            UnconfirmedNodes = cluster.Restores.UnconfirmedNodesOf(volume.Value),
            IsSiteShutDown = cluster.Site.IsShutDown,
            Pods = pods.Results(session.PodChecks),
        };
        foreach (IVolumeInput feature in features)
        {
            request = await feature.AddAsync(request, session, token);
        }

        return (request, requests);
    }

    public ReconcileRequest AddObserved(ReconcileRequest request, VolumeSession session, VolumeObservation seen) =>
        features.Aggregate(request, (sum, feature) => feature.AddObserved(sum, session, seen));

    /// <summary>A later reconcile gets the results.</summary>
    public void StartPodChecks(VolumeSession session, VolumePlan plan) => pods.Start(session.Volume, session.PodChecks, plan.Consumers);

    private static IEnumerable<string> NamedIn(ReplicatedVolumeStatus? status) =>
        status is null ? [] : status.Replicas.Select(r => r.Node).Concat(status.Nodes()).Where(n => n.Length > 0);

    /// <summary>The rebuild of the record must wait for these nodes, even if they have not joined the new cluster yet.</summary>
    private IEnumerable<string> AwaitedNodesOf(Resource<ReplicatedVolume> volume) =>
        volume.Value.Status is { AdoptedUid: { } uid, RecordRevision: null }
            ? former.Named(volume.Key).Where(c => c.Status.Uid == uid).SelectMany(c => c.Pair)
            : [];
}
