using Colo.Cli.Commands;
using Colo.Cli.Local;
using Colo.Cli.Nodes;
using Colo.Cli.VmAccess;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;

namespace Colo.Cli.Ui;

/// <summary>Reads from the control loop of `coloctl local`.</summary>
/// <param name="sameDirectory">The options that select this installation.</param>
internal sealed class LocalSource(LocalLayout layout, string[] sameDirectory) : IUiSource
{
    private static readonly TimeSpan AgentTimeout = TimeSpan.FromSeconds(1);

    public async Task<Overview> ReadAsync(CancellationToken token)
    {
        (ReplicatedVolume[] volumes, IReadOnlyList<ProtectedVirtualMachine> vms, NodeView[] nodes) = await ReadAllAsync(token);
        ViewBuilder views = new(vms, (words, _) => ["local", .. words, .. sameDirectory]);
        return new(
            "this machine", Namespace: null, Warning: null,
            [.. volumes.Select(volume => views.Of(volume, volume.Metadata.Namespace, volume.Metadata.Name))],
            [.. vms.Select(views.Of)], nodes);
    }

    public async Task<History> HistoryAsync(ObjectMetadata volume, CancellationToken token)
    {
        string name = volume.Name;
        ControlReply status = await new ControlClient(layout).SendAsync(new("status", name), token);
        SnapshotReply list =
            await new SnapshotRequest(SnapshotVerb.List) { Volumes = [name] }.SendAsync(layout, Timeout.InfiniteTimeSpan, token);
        return new(
            [
                .. status.Volumes.Where(report => report.Volume.Metadata.Name == name).SelectMany(report => report.Events)
                    .Select(e => new EventView(e.Time, e.Event.IsWarning, e.Event.Reason, e.Event.Message)),
            ],
            [.. list.Listed.Select(one => SnapshotView.Of(new(one)))]);
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token)
    {
        (ReplicatedVolume[] volumes, IReadOnlyList<ProtectedVirtualMachine> vms, NodeView[] nodes) = await ReadAllAsync(token);
        IEnumerable<NodeFacts> facts = nodes.Select(one => new NodeFacts(one.Name) { AgentAnswers = one.Online });
        return LossSummary.Of(
            LossForecast.Of(node, facts, volumes, vms, controlPlaneStops: null), volume => (volume.Namespace, volume.Name));
    }

    public async Task<Stream> ConnectAsync(VmView vm, VmChannel channel, CancellationToken token)
    {
        RunningVm running = RunningVm.Of((await VmCommands.SendAsync(layout, new("vm-find", vm.Name), token))[0]);
        VmDirectory directory = new(layout.Sockets(running.Primary.Node), running.Metadata.Uid!, running.Primary.Token);
        return await VmAccessSocket.ConnectAsync(directory, channel, token);
    }

    private async Task<(ReplicatedVolume[], IReadOnlyList<ProtectedVirtualMachine>, NodeView[])> ReadAllAsync(CancellationToken token) => (
        [.. (await new ControlClient(layout).SendAsync(new("status"), token)).Volumes.Select(report => report.Volume)],
        await VmCommands.SendAsync(layout, new("vm-status"), token),
        await Task.WhenAll(LocalState.NodeNames.Select(node => ViewOfAsync(node, token))));

    private async Task<NodeView> ViewOfAsync(string node, CancellationToken token)
    {
        string next = ActionView.CommandOf(["local", "start-agent", node, .. sameDirectory]);
        using AgentConnection agent = new("unix:" + layout.AgentSocket(node));
        try
        {
            CallOptions options = new(deadline: DateTime.UtcNow + AgentTimeout, cancellationToken: token);
            NodeStatus status = (await agent.Client.StatusAsync(new(), options)).Node;
            return new(node, Online: true, "Ready", [.. status.Pools.Select(PoolOf)], next);
        }
        catch (RpcException)
        {
            return new(node, Online: false, "Offline", [], next);
        }
    }

    private static NodePool PoolOf(PoolStatus pool) => new(
        pool.Name, pool.TotalBytes, pool.FreeBytes, pool.RoomAfter(pool.ProvisionedBytes), Copies: 0, pool.Healthy ? null : pool.Message)
    {
        RepairedBlocks = pool.HasRepairedBlocks ? pool.RepairedBlocks : null,
    };
}
