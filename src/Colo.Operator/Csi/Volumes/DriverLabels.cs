using System.Text.Json.Nodes;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Removes the topology labels from a node that the driver has left. The kubelet sets them and its annotation in one write when the driver
/// registers. When the driver stops, it removes only the annotation, so the scheduler would still send pods there.
/// </summary>
internal sealed partial class DriverLabels(IKubernetes api, ClusterWatch cluster, TimeProvider time, ILogger<DriverLabels> log)
    : IControllerSource, IReconciler
{
    /// <summary>A JSON object whose keys are the registered drivers.</summary>
    private const string DriversAnnotation = "csi.volume.kubernetes.io/nodeid";

    private static readonly TimeSpan CachePollInterval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(10);

    private readonly ResourceClient<V1Node> nodes = new(api, ResourceTypes.Nodes, time);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("driverlabels", this)
        {
            Watches = [KeySources.Every(CachePollInterval, time, () => cluster.Nodes.Where(HasStaleLabels).Select(node => node.Key))],
            Retries = new() { MaxDelay = RetryInterval },
        },
    ];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (cluster.Node(key.Name) is { } node && HasStaleLabels(node))
        {
            await RemoveAsync(node, token);
        }

        return ReconcileResult.Done;
    }

    /// <summary>Ignores a node with only <see cref="CsiDriver.PresenceKey"/>. An autoscaler sets that before the agent starts.</summary>
    private static bool HasStaleLabels(Resource<V1Node> node) =>
        node.Metadata.Labels?.ContainsKey(CsiDriver.TopologyKey) == true
        && node.Metadata.Annotation(DriversAnnotation)?.Contains($"\"{CsiDriver.Name}\"", StringComparison.Ordinal) != true;

    private async Task RemoveAsync(Resource<V1Node> node, CancellationToken token)
    {
        // The version protects the labels of a driver that has registered again.
        JsonObject labels = new() { [CsiDriver.TopologyKey] = null, [CsiDriver.PresenceKey] = null };
        try
        {
            // The kubelet uses this subresource too. It gives no access to the node's spec.
            await nodes.PatchMetadataIfUnchangedAsync(node, "labels", labels, "status", token);
            Removed(log, node.Key.Name);
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.NotFound)
        {
            // The cache is behind.
        }
        catch (ApiException e)
        {
            NotRemoved(log, node.Key.Name, e.Message);
            throw;
        }
    }

    [LoggerMessage(2140, LogLevel.Information, "the driver has stopped on {Node}. No pod with a claim is scheduled there until it returns")]
    private static partial void Removed(ILogger log, string node);

    [LoggerMessage(2141, LogLevel.Warning, "the driver has stopped on {Node}, but its labels cannot be removed: {Reason}")]
    private static partial void NotRemoved(ILogger log, string node, string reason);
}
