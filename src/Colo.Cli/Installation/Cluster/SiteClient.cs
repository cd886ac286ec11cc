using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Installation.Cluster;

/// <summary>Creates, reads and deletes the Leases of the site's shutdowns.</summary>
internal sealed class SiteClient(ClusterConnection cluster, IReadOnlyList<ColoNode> nodes)
{
    private readonly ResourceClient<V1Lease> leases = cluster.Of(ResourceTypes.Leases);

    public static string Notice =>
        $"The site is shut down, so no VM boots and no lost node causes a failover. `{CalledAs.Command} site start` ends that.";

    public IReadOnlyList<string> OfflineNodes => [.. nodes.Where(node => !node.Status.Online).Select(node => node.Metadata.Name)];

    private string Namespace => nodes[0].Metadata.Namespace;

    public static async Task<SiteClient> OpenAsync(ClusterConnection cluster, string? operatorNamespace, CancellationToken token)
    {
        IReadOnlyList<ColoNode> nodes = await new NodeClient(cluster, operatorNamespace).ListAsync(name: null, token);
        return nodes.DistinctBy(node => node.Metadata.Namespace).Count() == 1
            ? new(cluster, nodes)
            : throw new CommandException(ExitCode.Usage, "the cluster has several installations. Choose one with --operator-namespace");
    }

    /// <summary>False if the user may not read that. A tenant can create such a Lease, but no ColoNode beside it.</summary>
    public static async Task<bool> IsShutDownAsync(ClusterConnection cluster, CancellationToken token) =>
        await cluster.TryListAsync(ResourceTypes.Leases, new() { LabelSelector = SiteShutdown.Label }, token) is [_, ..] found
        && await cluster.TryListAsync(NodeClient.Type, new(), token) is { } nodes
        && found.Any(lease => IsShutdown(lease.Value) && nodes.Any(node => node.Key.Namespace == lease.Key.Namespace));

    public static bool IsShutdown(V1Lease lease) =>
        lease.GetLabel(SiteShutdown.Label) is not null && SiteShutdown.Read(lease.Metadata.Annotations) is not null;

    /// <summary>False for a node of another installation.</summary>
    public bool Has(string? node) => nodes.Any(known => known.Metadata.Name == node);

    public async Task<Dictionary<string, string>> ReadBootIdsAsync(CancellationToken token)
    {
        return (await ClusterFault.ExplainedAsync(cluster, () => cluster.Of(ResourceTypes.Nodes).ListAsync(new(), token))).Items
            .Where(machine => Has(machine.Key.Name))
            .ToDictionary(machine => machine.Key.Name, machine => machine.Value.Status?.NodeInfo?.BootID ?? "", StringComparer.Ordinal);
    }

    public Task<Resource<V1Lease>> CreateAsync(SiteShutdown request, CancellationToken token)
    {
        JsonObject lease = new()
        {
            ["apiVersion"] = ResourceTypes.Leases.ApiVersion,
            ["kind"] = ResourceTypes.Leases.Kind,
            ["metadata"] = new JsonObject
            {
                ["generateName"] = "colo-site-",
                ["labels"] = new JsonObject { [SiteShutdown.Label] = "true" },
                ["annotations"] = new JsonObject { [SiteShutdown.RequestAnnotation] = VolumeDocument.ToJson(request) },
            },
        };
        return ClusterFault.ExplainedAsync(cluster, () => leases.CreateAsync(Namespace, lease, token));
    }

    public async Task<IReadOnlyList<Resource<V1Lease>>> ListAsync(CancellationToken token) => (await ClusterFault.ExplainedAsync(
        cluster, () => leases.ListAsync(new() { Namespace = Namespace, LabelSelector = SiteShutdown.Label }, token))).Items;

    public Task DeleteAsync(Resource<V1Lease> lease, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, () => leases.DeleteAsync(lease.Key, lease.Uid, token));
}
