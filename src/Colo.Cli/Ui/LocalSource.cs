using Colo.Cli.Doctor;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Nodes;
using Colo.Contracts;
using Colo.Control;
using Google.Protobuf;
using Grpc.Core;

namespace Colo.Cli.Ui;

/// <summary>Reads from the control loop of `coloctl local`.</summary>
/// <param name="sameDirectory">The options that select this installation.</param>
internal sealed class LocalSource(LocalInstallation local, string[] sameDirectory) : IUiSource
{
    private static readonly TimeSpan AgentTimeout = TimeSpan.FromSeconds(1);

    private readonly BackupFolders folders = new();

    public string TimeoutMessage =>
        "the control loop does not answer, so no volume fails over. Replace it with `coloctl local up`";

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
            Findings = [.. (await SafetyOfAsync(volumes, vms)).Judge(certificates: []).Select(Checks.Cleaned)],
        };
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token)
    {
        (ReplicatedVolume[] volumes, IReadOnlyList<ProtectedVirtualMachine> vms, NodeView[] nodes) = await ReadAllAsync(token);
        IEnumerable<NodeFacts> facts = nodes.Select(one => new NodeFacts(one.Name) { AgentAnswers = one.Online });
        return LossSummary.Of(
            LossForecast.Of(node, facts, volumes, vms, controlPlaneStops: null), volume => (volume.Namespace, volume.Name));
    }

    public async Task<string> ReadUsageAsync(string plural, ObjectMetadata subject, string node, CancellationToken token)
    {
        UsageRequest request = plural == ReplicatedVolume.Plural
            ? new() { Volume = $"{new VolumeId(subject.Namespace, subject.Name, subject.Uid!)}" }
            : new() { VmUid = subject.Uid };
        using AgentConnection agent = new("unix:" + local.Layout.AgentSocket(node));
        try
        {
            return JsonFormatter.Default.Format(await agent.Client.ReadUsageAsync(request, cancellationToken: token));
        }
        catch (RpcException e)
        {
            throw new CommandException(ExitCode.NotRunning, $"the agent on {node} does not answer ({e.StatusCode})");
        }
    }

    /// <summary>A backup counts only while its folder shows it.</summary>
    private async Task<Safety> SafetyOfAsync(ReplicatedVolume[] volumes, IEnumerable<ProtectedVirtualMachine> vms)
    {
        ReplicatedVolumeSnapshot[] backedUp =
        [
            .. from snapshot in new LocalSnapshotClient(local).Stored
               where snapshot is { IsUsable: true, Backup: not null }
               join volume in volumes on snapshot.VolumeUid equals volume.Metadata.Uid
               select snapshot.AsObject(volume.Metadata, []),
        ];
        IReadOnlySet<BackupStatus> found = await folders.FindAsync([.. backedUp.Select(one => one.Status!.Backup!)]);
        string? lost = backedUp.Select(one => one.Status!.Backup!).Except(found).FirstOrDefault()?.Target;
        return new(
            Reading.Of(volumes.Select(volume => new Safety.Volume(volume.Metadata, volume.Status, new(volume.Spec.ReadOnly)))),
            Reading.Of(vms.Select(vm => new Safety.Vm(vm.Metadata, vm.Status))),
            Reading.Of<SnapshotSchedule>([]),
            Reading.Of(backedUp.Where(one => found.Contains(one.Status!.Backup!))),
            Reading.Of<Standby>([]))
        {
            HowToBackUp = (lost is null ? "" : $"The folder {lost} does not show its last backup. Check its disk or share. ")
                + "Run `coloctl local backup create VOLUME --to FOLDER --password-file FILE` regularly.",
        };
    }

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
