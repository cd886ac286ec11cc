using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Ui;

/// <summary>Reads with the user's kubeconfig, and leaves out what that may not read.</summary>
/// <param name="wantsAll">False if the user has named a namespace.</param>
/// <param name="sameCluster">The options that select this cluster.</param>
internal sealed class ClusterSource(ClusterConnection cluster, bool wantsAll, string[] sameCluster) : IUiSource
{
    private readonly VolumeClient volumes = new(cluster);

    public async Task<Overview> ReadAsync(CancellationToken token)
    {
        cluster.IsStrict = true;
        IReadOnlyList<ListedVolume>? all = wantsAll ? await volumes.TryListAllAsync(token) : null;
        VolumeQuery query = new(volumes, new(Name: null, AllNamespaces: all is not null));
        IReadOnlyList<ListedVolume> shown = all is null ? await query.ReadAsync(token) : await query.ReadClaimsAsync(all, token);
        IEnumerable<ProtectedVirtualMachine> visible = await new VmClient(cluster).ListVisibleAsync(token);
        ProtectedVirtualMachine[] vms = [.. visible.Where(vm => query.Scope is null || query.Scope == vm.Metadata.Namespace)];
        ViewBuilder views = new(vms, (words, space) => [.. words, "-n", space, .. sameCluster]);
        return new(
            cluster.Context ?? cluster.Server, query.Scope, await OperatorLease.WarningAsync(cluster, shown, token),
            [.. shown.Select(one => views.Of(one.Volume ?? Unreadable(one), query.Claims.NamespaceOf(one), query.Claims.NameOf(one)))],
            [.. vms.Select(views.Of)],
            (await cluster.TryListAsync(NodeClient.Type, new(), token))?.Select(node => ViewOf(node.Value)).ToArray())
        {
            HiddenClaims = all is null ? [.. (await Claims.BoundNamesAsync(cluster, token)).Except(shown.Select(query.Claims.NameOf))] : [],
        };
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token) =>
        (await ClusterForecast.ReadAsync(cluster, await new NodeClient(cluster).ListAsync(null, token), token)).Without(node);

    private NodeView ViewOf(ColoNode node) => new(
        node.Metadata.Name, node.Status.Online, NodesCommand.StateOf(node.Status, pool: null), node.Status.Pools,
        ActionView.CommandOf(["doctor", .. sameCluster]))
    {
        Warning = NetworkFindings.Of(node.Status).FirstOrDefault(finding => finding.Result == CheckResult.Problem)?.Message,
    };

    private static ReplicatedVolume Unreadable(ListedVolume volume) => new()
    {
        Metadata = new() { Namespace = volume.Namespace, Name = volume.Name },
        Spec = new() { Size = default },
        Status = new() { Phase = VolumePhase.Faulted, Message = $"this version of coloctl cannot read it: {volume.Problem}" },
    };
}
