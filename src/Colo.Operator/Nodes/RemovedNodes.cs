using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Nodes;

/// <summary>
/// Removes the finalizers and then the Lease of a node whose Node was deleted and whose agent is silent. Both must last for
/// --deletion-grace, because a Node may be registered again.
/// </summary>
internal sealed class RemovedNodes(
    IKubernetes api, ClusterWatch cluster, LiveVolumes live, OperatorOptions options, TimeProvider time, ILogger<RemovedNodes> log)
    : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(2);

    private readonly ConcurrentDictionary<string, long> waitsSince = new(StringComparer.Ordinal);
    private readonly ResourceClient<V1Node> nodes = new(api, ResourceTypes.Nodes, time);
    private readonly ResourceClient<V1Lease> leases = new(api, ResourceTypes.Leases, time);
    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);

    /// <summary>A cluster without kubelets has no Nodes at all.</summary>
    public static bool IsUnregistered(ClusterWatch cluster, string node) => cluster.Node(node) is null && cluster.Nodes.Count > 0;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new("removednode", this) { Watches = [KeySources.Every(Interval, time, Suspects)] }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        string node = key.Name;
        if (IsUnregistered(cluster, node))
        {
            if (!IsDue(node, waitsSince.GetOrAdd(node, time.GetTimestamp())))
            {
                return ReconcileResult.Done;
            }

            try
            {
                await CleanUpAsync(node, token);
            }
            catch (ApiException e)
            {
                log.NodeNotCleanedUp(node, e.Message);
                throw;
            }
        }

        // Whatever is still needed is checked again after another grace period.
        waitsSince.TryRemove(node, out _);
        return ReconcileResult.Done;
    }

    private IEnumerable<ObjectKey> Suspects() =>
        cluster.KnownNodes.Union(cluster.Volumes.SelectMany(HoldersOf), StringComparer.Ordinal)
            .Where(node => IsUnregistered(cluster, node)).Concat(waitsSince.Keys).Select(node => new ObjectKey("", node));

    /// <summary>Finds a node whose Lease a user has already deleted.</summary>
    private static IEnumerable<string> HoldersOf(Resource<ReplicatedVolume> volume) =>
        VolumeFinalizers.NodesOf(volume.Metadata.Finalizers, volume.Value.Status?.Replicas.Select(r => r.Node) ?? []);

    private static bool HasFinalizer(Resource<ReplicatedVolume> volume, string node) =>
        volume.Metadata.Finalizers?.Contains(VolumeFinalizers.OfNode(node)) == true;

    private bool IsDue(string node, long since) => time.GetElapsedTime(since) >= options.DeletionGrace
        && cluster.Agents.Describe(node) is { Answers: false } agent && agent.SilentFor >= options.DeletionGrace;

    private async Task CleanUpAsync(string node, CancellationToken token)
    {
        if (await nodes.FindAsync(new("", node), token) is not null)
        {
            return;
        }

        foreach (ObjectKey key in cluster.Volumes.Where(v => HasFinalizer(v, node)).Select(v => v.Key))
        {
            if (cluster.Volume(key) is { } volume && IsCompleteWithout(volume, node))
            {
                await RemoveFinalizerAsync(volume, node, token);
            }
        }

        // The Lease goes last. The operator ignores the finalizer of an unknown node, so a volume that lost its record could start empty.
        string finalizer = VolumeFinalizers.OfNode(node);
        if (!cluster.Volumes.Any(v => MayWaitFor(v, node))
            && !(await live.ListAsync(token)).MayHave(finalizer)
            && await leases.DeleteAsync(new(options.Namespace, AgentLease.NamePrefix + node), uid: null, token))
        {
            log.NodeLeaseDeleted(node);
        }
    }

    /// <summary>The phase may be outdated, so the agents must also report their copies now.</summary>
    private bool IsCompleteWithout(Resource<ReplicatedVolume> volume, string node) =>
        volume.Value.Status is { RecordRevision: not null } status && status.HasWantedCopies()
        && status.Nodes().All(other => other != node && HasFinalizer(volume, other) && IsInService(other, volume.Value));

    private bool IsInService(string node, ReplicatedVolume volume) =>
        cluster.Agents.Describe(node) is { Answers: true } agent
        && agent.Volumes.Any(v => v.Uid == volume.DataUid && (volume.Status!.Phase == VolumePhase.SingleCopy
            ? v.State is ReplicaState.Prepared or ReplicaState.Degraded
            : v.State == ReplicaState.Running));

    private bool MayWaitFor(Resource<ReplicatedVolume> volume, string node) =>
        volume.Value.Status is not { RecordRevision: not null } status || status.Nodes().Contains(node)
        || cluster.UnheardNodesFor(volume).Contains(node, StringComparer.Ordinal);

    /// <summary>The resource version makes the patch fail if the record has changed since the check.</summary>
    private async Task RemoveFinalizerAsync(Resource<ReplicatedVolume> volume, string node, CancellationToken token)
    {
        JsonArray kept = [.. volume.Metadata.Finalizers.Where(f => f != VolumeFinalizers.OfNode(node)).Select(f => (JsonNode?)f)];
        await volumes.PatchMetadataIfUnchangedAsync(volume, "finalizers", kept, subresource: null, token);
        log.NodeFinalizerRemoved(volume.Key.ToString(), node);
    }
}
