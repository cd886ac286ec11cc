using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.Nodes;

/// <summary>
/// Keeps the <see cref="RestoreDoubts"/> in the agents' Leases. They survive the operator there, and a primary does not give up the
/// secondary of a volume that its Lease lists.
/// </summary>
internal sealed class RestoreHolds(IKubernetes api, ClusterWatch cluster, TimeProvider time, ILogger<RestoreHolds> log)
    : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    /// <summary>An agent has renewed its Lease meanwhile.</summary>
    private static readonly TimeSpan AfterConflict = TimeSpan.FromMilliseconds(100);

    private readonly ResourceClient<V1Lease> leases = new(api, ResourceTypes.Leases, time);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new("restore", this) { Watches = [KeySources.Every(Interval, time, KeyIfNeeded)] }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        // A report is removed last, when the lists that replace it are stored.
        Resource<V1Lease>[] found = [.. cluster.Restores.Leases.OrderBy(lease => ValueOf(lease) == RestoreDoubts.All)];
        if (found.Any(lease => ValueOf(lease) == RestoreDoubts.All))
        {
            cluster.DoubtUnusedVolumes();
        }

        ILookup<string, string> doubted = cluster.Volumes.Select(volume => volume.Value)
            .Where(volume => cluster.Restores.UnconfirmedNodesOf(volume).Length > 0)
            .SelectMany(
                volume => volume.Status!.Nodes(),
                (volume, node) => (Lease: AgentLease.NamePrefix + node, Uid: volume.DataUid))
            .ToLookup(pair => pair.Lease, pair => pair.Uid, StringComparer.Ordinal);
        try
        {
            foreach (Resource<V1Lease> lease in found)
            {
                await StoreAsync(lease, [.. doubted[lease.Key.Name].Order(StringComparer.Ordinal)], token);
            }

            return ReconcileResult.Done;
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Conflict)
        {
            return ReconcileResult.After(AfterConflict);
        }
    }

    private static string? ValueOf(Resource<V1Lease> lease) => lease.Metadata.Annotation(RestoreDoubts.Annotation);

    private IEnumerable<ObjectKey> KeyIfNeeded() =>
        cluster.Restores.Leases.Any(lease => ValueOf(lease) is not null) ? [new("", "all")] : [];

    /// <summary>The resource version keeps a report that the agent has just written.</summary>
    private async Task StoreAsync(Resource<V1Lease> lease, string[] uids, CancellationToken token)
    {
        string? wanted = uids.Length > 0 ? string.Join(',', uids) : null;
        if (wanted == ValueOf(lease))
        {
            return;
        }

        JsonObject annotations = new() { [RestoreDoubts.Annotation] = wanted };
        await leases.PatchMetadataIfUnchangedAsync(lease, "annotations", annotations, subresource: null, token);
        if (ValueOf(lease) == RestoreDoubts.All)
        {
            log.RestoreReported(lease.Key.Name);
        }
    }
}
