using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Volumes.Adoption;

/// <summary>Finds the nodes on which all copies of a former volume could be hidden, while other nodes could start it empty.</summary>
internal sealed class UnreadPools(IKubernetes api, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
{
    private static readonly TimeSpan MaxListAge = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<Pod> pods = new(api, new("", "v1", "pods", JsonSerializerOptions.Web), time);
    private volatile AgentPods? listed;

    public async Task<IReadOnlyList<string>> NodesAsync(string pool, int copies, CancellationToken token)
    {
        ILookup<bool?, string> byHealth = cluster.Nodes.Select(n => n.Key.Name).ToLookup(node =>
            cluster.Agents.Describe(node).Status is { } status ? status.Pools.FirstOrDefault(p => p.Name == pool)?.Healthy : false);

        // A node that a record names has served this cluster, so its outage is an ordinary one and must not delay new volumes.
        // A single copy waits all the same, because one such outage hides all its data.
        IEnumerable<string> known = copies == 1 ? [] : cluster.Volumes.SelectMany(v => v.Value.Status?.Nodes() ?? []);
        string[] unread = [.. byHealth[false].Except(known, StringComparer.Ordinal)];
        if (unread.Length < copies || byHealth[true].Count() < copies)
        {
            return [];
        }

        // An agent has a pod long before it has a Lease, while its node pulls the image.
        unread = [.. unread.Intersect([.. cluster.Agents.Nodes, .. await NodesWithPodAsync(token)], StringComparer.Ordinal)];
        return unread.Length < copies ? [] : [.. unread.Order(StringComparer.Ordinal)];
    }

    private async Task<string[]> NodesWithPodAsync(CancellationToken token)
    {
        if (listed is { } recent && time.GetElapsedTime(recent.Timestamp) < MaxListAge)
        {
            return recent.Nodes;
        }

        // Only the CSI driver and the drain guards bring the right to list pods.
        ListOptions agents = new() { Namespace = options.Namespace, LabelSelector = AgentLease.Label, IsTrusted = true };
        return await pods.ListAsync(agents, token).OrNullAsync(ApiErrorKind.Forbidden) is { } all
            ? (listed = new([.. all.Items.Select(pod => pod.Value.Spec.NodeName).OfType<string>()], time.GetTimestamp())).Nodes
            : [];
    }

    private sealed record AgentPods(string[] Nodes, long Timestamp);

    private sealed record Pod(PodSpec Spec);

    private sealed record PodSpec(string? NodeName);
}
