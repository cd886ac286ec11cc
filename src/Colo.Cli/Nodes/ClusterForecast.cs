using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Nodes;

/// <summary>Reads the input of a <see cref="LossForecast"/> from the cluster.</summary>
internal sealed class ClusterForecast(
    IReadOnlyList<NodeFacts> nodes, IReadOnlyList<ReplicatedVolume> volumes, IReadOnlyList<ProtectedVirtualMachine> vms,
    ControlPlaneLayout layout, Dictionary<(string, string), (string, string)> names)
{
    /// <summary>The static pods of etcd, as kubeadm labels them.</summary>
    public static ListOptions StaticEtcdPods => new() { Namespace = "kube-system", LabelSelector = "component=etcd,tier=control-plane" };

    /// <param name="published">The ColoNodes of one installation.</param>
    public static async Task<ClusterForecast> ReadAsync(
        ClusterConnection cluster, IReadOnlyList<ColoNode> published, CancellationToken token)
    {
        if (published.DistinctBy(node => node.Metadata.Namespace).Skip(1).Any())
        {
            throw new CommandException(
                ExitCode.Usage, "the cluster has several installations. Choose one with `nodes --if-dead --operator-namespace NS`");
        }

        cluster.IsStrict = true;
        IReadOnlyList<ListedVolume> listed = await new VolumeClient(cluster).ListAsync(null, token);
        Claims claims = await Claims.ReadAsync(cluster, token);
        ResourceClient<V1Node> client = cluster.Of(ResourceTypes.Nodes);
        Dictionary<string, V1Node> machines = (await ClusterFault.ExplainedAsync(cluster, () => client.ListAsync(new(), token)))
            .Items.ToDictionary(node => node.Key.Name, node => node.Value, StringComparer.Ordinal);
        IReadOnlyList<Resource<V1Pod>> etcd = await cluster.TryListAsync(ResourceTypes.Pods, StaticEtcdPods, token) ?? [];
        ReplicatedVolume[] volumes = [.. listed.Select(volume => volume.Volume).OfType<ReplicatedVolume>()];
        foreach (ListedVolume unreadable in listed.Where(volume => volume.Volume is null))
        {
            await Console.Error.WriteLineAsync(
                $"{unreadable.Namespace}/{unreadable.Name} is left out, because this coloctl cannot read it");
        }

        // A member that has just died already counts as down.
        DateTimeOffset later = DateTimeOffset.UtcNow + ControlPlaneLayout.DownAfter;
        return new(
            [.. published.Select(node => FactsOf(node, machines.GetValueOrDefault(node.Metadata.Name), volumes))],
            volumes,
            [.. await new VmClient(cluster).ListVisibleAsync(token)],
            new(machines.Values, later, [.. etcd.Select(pod => pod.Value.Spec.NodeName).OfType<string>()]),
            listed.ToDictionary(volume => (volume.Namespace, volume.Name), volume => (claims.NamespaceOf(volume), claims.NameOf(volume))));
    }

    public LossSummary Without(string node)
    {
        NodeLoss loss = LossForecast.Of(node, nodes, volumes, vms, layout.CauseOf(layout.RiskOf(node)));
        IEnumerable<string> offline = nodes.Where(one => one is { AgentAnswers: false, IsRemoved: false }).Select(one => one.Name);
        return LossSummary.Of(loss, volume => names[(volume.Namespace, volume.Name)]) with { AlsoOffline = [.. offline.Except([node])] };
    }

    private static NodeFacts FactsOf(ColoNode node, V1Node? machine, ReplicatedVolume[] volumes) => new(node.Metadata.Name)
    {
        Labels = new Dictionary<string, string>(machine?.Metadata.Labels ?? new Dictionary<string, string>(), StringComparer.Ordinal),
        AgentAnswers = node.Status.Online,
        Schedulable = !node.Status.Cordoned,
        IsAvoided = machine?.IsAvoided() == true,
        Excluded = node.Status.Excluded,
        IsWithoutStorage = node.Status.WithoutStorage,
        IsRemoved = node.Status.Removed,
        VmRoom = node.Status.VmRoom,
        Primaries = volumes.Count(volume => volume.Status?.CurrentPrimary == node.Metadata.Name),
        Secondaries = volumes.Count(volume => volume.Status?.Secondaries().Any(copy => copy.Node == node.Metadata.Name) == true),
        Pools = node.Status.Pools.ToDictionary(
            pool => pool.Name,
            pool => new PoolFacts(pool.RoomBytes, Healthy: pool.Fault is null) { SpareBytes = pool.FreeBytes - (pool.MinFreeBytes ?? 0) },
            StringComparer.Ordinal),
    };
}
