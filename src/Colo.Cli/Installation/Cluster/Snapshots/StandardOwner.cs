using System.Text.Json.Nodes;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

/// <summary>A VolumeSnapshot or VolumeGroupSnapshot.</summary>
internal sealed record StandardOwner(ResourceType<JsonObject> Type, ObjectKey Key, string Uid)
{
    public Task DeleteAsync(ClusterConnection cluster, CancellationToken token)
    {
        ResourceClient<JsonObject> client = new(cluster.Client, Type) { RequestTimeout = cluster.Timeout };
        return ClusterFault.ExplainedAsync(cluster, () => client.DeleteAsync(Key, Uid, token));
    }
}
