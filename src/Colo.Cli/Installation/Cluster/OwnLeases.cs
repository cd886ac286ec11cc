using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>A tenant can create a Lease with any name and label, but no ColoNode. So only the namespaces of those count.</summary>
internal static class OwnLeases
{
    /// <summary>Null if the user may not list Leases.</summary>
    public static async Task<IReadOnlyList<Resource<V1Lease>>?> TryListAsync(
        ClusterConnection cluster, ListOptions options, CancellationToken token)
    {
        IReadOnlyList<Resource<V1Lease>>? leases = await cluster.TryListAsync(ResourceTypes.Leases, options, token);
        return leases?.DistinctBy(lease => lease.Key.Namespace).Count() > 1
            && await cluster.TryListAsync(NodeClient.Type, new(), token) is [_, ..] nodes
            ? [.. leases.Where(lease => nodes.Any(node => node.Key.Namespace == lease.Key.Namespace))]
            : leases;
    }
}
