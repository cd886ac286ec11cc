using Colo.Cli.Doctor;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Nodes;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;

namespace Colo.Cli.Ui;

/// <summary>Reads from the control loop of `coloctl local`.</summary>
/// <param name="sameDirectory">The options that select this installation.</param>
internal sealed class LocalSource(LocalInstallation local, string[] sameDirectory) : IUiSource
{
    private static readonly TimeSpan AgentTimeout = TimeSpan.FromSeconds(1);

    public string Silence => "the control loop does not answer, so no volume fails over. Replace it with `coloctl local up`";

    public async Task<Overview> ReadAsync(CancellationToken token)
    {
        (ReplicatedVolume[] volumes, IReadOnlyList<ProtectedVirtualMachine> vms, NodeView[] nodes) = await ReadAllAsync(token);
        ViewBuilder views = new(Mode.Local, vms, (words, _) => ["local", .. words, .. sameDirectory]);
        return new(
            "this machine", Namespace: null, Warning: null,
            [.. volumes.Select(volume => views.Of(volume, volume.Metadata.Namespace, volume.Metadata.Name))],
            [.. vms.Select(views.Of)], nodes)
        {
            Actions = views.Forms.ToCreate(local.Namespace),
            Findings = [.. SafetyOf(volumes, vms).Judge(certificates: []).Select(Checks.Cleaned)],
        };
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token)
    {
        (ReplicatedVolume[] volumes, IReadOnlyList<ProtectedVirtualMachine> vms, NodeView[] nodes) = await ReadAllAsync(token);
        IEnumerable<NodeFacts> facts = nodes.Select(one => new NodeFacts(one.Name) { AgentAnswers = one.Online });
        return LossSummary.Of(
            LossForecast.Of(node, facts, volumes, vms, controlPlaneStops: null), volume => (volume.Namespace, volume.Name));
    }

    private Safety SafetyOf(ReplicatedVolume[] volumes, IEnumerable<ProtectedVirtualMachine> vms) => new(
        Reading.Of(volumes.Select(volume => new Safety.Volume(volume.Metadata, volume.Status, new(volume.Spec.ReadOnly)))),
        Reading.Of(vms.Select(vm => new Safety.Vm(vm.Metadata, vm.Status))),
        Reading.Of<SnapshotSchedule>([]),
        Reading.Of(
            from snapshot in new LocalSnapshotClient(local).Stored
            where snapshot.IsUsable
            join volume in volumes on snapshot.VolumeUid equals volume.Metadata.Uid
            select snapshot.AsObject(volume.Metadata, [])),
        Reading.Of<Standby>([]))
    {
        HowToBackUp = QuotedCommands.WithDirectory("Run `coloctl local backup create VOLUME --to FOLDER --password-file FILE` regularly."),
    };

    private async Task<(ReplicatedVolume[], IReadOnlyList<ProtectedVirtualMachine>, NodeView[])> ReadAllAsync(CancellationToken token) => (
        [.. (await local.Volumes.ListAsync(null, token)).Select(volume => volume.Readable())],
        await local.Vms.ListAsync(null, token),
        await Task.WhenAll(LocalState.LoadRequired(local.Layout).Nodes.Select(node => ViewOfAsync(node, token))));

    private async Task<NodeView> ViewOfAsync(string node, CancellationToken token)
    {
        string next = ActionView.CommandOf(["local", "start-agent", node, .. sameDirectory]);
        using AgentConnection agent = new("unix:" + local.Layout.AgentSocket(node));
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
