using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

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

    public async Task<History> HistoryAsync(ObjectMetadata volume, CancellationToken token)
    {
        (string @namespace, string name) = (volume.Namespace, volume.Name);
        IReadOnlyList<RecordedEvent>? events = await OptionalAsync(VolumeEventReader.ReadAsync(cluster, @namespace, name, token));
        SnapshotClient client = new(cluster);
        IReadOnlyList<SnapshotRow>? snapshots =
            await OptionalAsync(client.ListAsync(scope: null, token)) ?? await OptionalAsync(client.ListAsync(@namespace, token));
        return new(
            events?.Where(e => e.IsOf(volume.Uid)).Select(e => new EventView(e.Time, e.IsWarning, e.Reason, e.Message)).ToArray(),
            snapshots?.Where(row => row.Key.Namespace == @namespace && row.Snapshot.Spec.Volume == name).Select(SnapshotView.Of).ToArray());
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token) =>
        (await ClusterForecast.ReadAsync(cluster, await new NodeClient(cluster).ListAsync(null, token), token)).Without(node);

    public Task<Stream> ConnectAsync(VmView vm, VmChannel channel, CancellationToken token) =>
        cluster.Vms.ConnectAsync(vm.Namespace, vm.Name, channel, token);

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

    private static async Task<T?> OptionalAsync<T>(Task<T> reading)
        where T : class
    {
        try
        {
            return await reading;
        }
        catch (CommandException e) when (e.InnerException is ApiException { Kind: ApiErrorKind.Forbidden })
        {
            return null;
        }
    }
}
