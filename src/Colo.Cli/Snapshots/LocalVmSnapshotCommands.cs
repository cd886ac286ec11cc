using System.CommandLine;
using Colo.Cli.Installation.Local;
using Colo.Cli.Vms;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class LocalVmSnapshotCommands
{
    private static readonly TimeSpan Timeout = LocalSnapshotCommands.RequestTimeout;

    public static Command Take(Argument<string?> vm)
    {
        Command command = new("snapshot", "Take a snapshot of all disks and of the VM's definition")
        {
            vm, SnapshotOptions.Name, VmSnapshotCommand.Freeze,
        };
        command.SetAction(async (parsed, token) =>
        {
            SnapshotRequest request = new(SnapshotVerb.Create, parsed.GetValue(SnapshotOptions.Name))
            {
                Vm = (await new LocalInstallation(parsed.Layout(), Timeout).Vms.GetAsync(parsed.GetValue(vm), token)).Metadata.Name,
                Freeze = parsed.GetValue(VmSnapshotCommand.Freeze) ?? FreezePolicy.IfPossible,
            };
            LocalSnapshot taken = (await request.SendAsync(parsed.Layout(), GuestAgentTimeouts.Snapshot, token)).Taken[0];
            Console.WriteLine($"snapshot {taken.Group ?? taken.Name} of {request.Vm} is complete. " + taken.Vm switch
            {
                { Consistency: SnapshotConsistency.Frozen } => "The guest was frozen",
                { Consistency: SnapshotConsistency.Stopped } => "The VM was stopped",
                { Fault: null } => "It is crash-consistent",
                { Fault: var fault } => $"It is crash-consistent, because the guest was not frozen: {Printable.Of(fault)}",
                null => throw new CommandException(
                    ExitCode.Failed, "the snapshot has only the disks, because the control loop is older. Run `coloctl local up`"),
            });
        });
        return command;
    }

    public static Command Revert()
    {
        Option<Duration> timeout = LocalSnapshotCommands.CopyTimeout();
        Command command = new("revert", "Stop the VM, and return its disks and its definition to a snapshot. New snapshots keep the disks")
        {
            SnapshotOptions.Snapshot, timeout,
        };
        command.SetAction((parsed, token) =>
            RevertAsync(parsed.Layout(), parsed.GetValue(SnapshotOptions.Snapshot)!, parsed.GetValue(timeout), token));
        return command;
    }

    /// <param name="name">Of the snapshot, or of one of its members.</param>
    public static async Task<VmSnapshot> FindAsync(LocalLayout layout, string name, CancellationToken token)
    {
        LocalSnapshot first = SnapshotStore.Named(SnapshotStore.Load(layout, LocalState.LoadRequired(layout)), name)[0];
        string whole = first.Vm is not null ? first.Group ?? first.Name : throw new CommandException(
            ExitCode.Usage, $"{name} is no snapshot of a VM. `coloctl local snapshot restore` restores its disks");
        return await VmSnapshot.OfAsync(
            whole,
            [
                .. from member in (await new SnapshotRequest(SnapshotVerb.List).SendAsync(layout, Timeout, token)).Listed
                   where (member.Spec.Group ?? member.Metadata.Name) == whole && member.Status?.Time == first.Time
                   select (member.Spec.Volume!, new SnapshotRow(member)),
            ],
            () => Task.FromResult(first.Vm.Definition));
    }

    public static async Task PowerAsync(
        LocalLayout layout, string vm, bool runs, Dictionary<string, string?> annotations, TimeSpan timeout, CancellationToken token)
    {
        using LocalInstallation local = new(layout, Timeout);
        ProtectedVirtualMachine now = await local.Vms.GetAsync(vm, token);
        VmChange change = runs ? VmChange.Start() : VmChange.Stop(now);
        change.MergePatch["metadata"] = System.Text.Json.JsonSerializer.SerializeToNode(new { annotations });
        await VmCommands.ApplyAsync(local, now, runs ? "start" : "stop", change, timeout, token);
    }

    private static async Task RevertAsync(LocalLayout layout, string name, TimeSpan timeout, CancellationToken token)
    {
        VmSnapshot snapshot = await FindAsync(layout, name, token);
        IReadOnlyList<ProtectedVirtualMachine> all = await new LocalInstallation(layout, Timeout).Vms.ListAsync(null, token);
        ProtectedVirtualMachine now = await new LocalInstallation(layout, Timeout).Vms.GetAsync(snapshot.Definition.Name, token);
        ProtectedVirtualMachine wanted = snapshot.Definition.ToVm(now.Metadata.Namespace, now.Metadata.Name);
        VmDiskSpec[] disks = [.. wanted.Spec.Disks.Select(disk => VmRevertCommand.WithPresentSize(disk, now))];
        wanted = wanted with { Spec = wanted.Spec with { Disks = disks } };
        VmSnapshot.RequireUnusedMacs(wanted, all);
        LocalSetup.Check(layout, new([], [wanted]));
        LocalVolume[] volumes = [.. LocalState.LoadRequired(layout).Volumes.Where(volume => wanted.VolumeNames().Contains(volume.Name))];
        (bool ran, bool hasBegun, long before) = (VmRevertCommand.Ran(now), VmRevertCommand.IsReverting(now), Rounds());
        IReadOnlyList<ReplicatedVolumeSnapshot> listed =
            hasBegun ? [] : (await new SnapshotRequest(SnapshotVerb.List).SendAsync(layout, Timeout, token)).Listed;
        Array.ForEach(volumes, volume => VmRevertCommand.RequireRoomForOneMore(volume.Manifest, listed));

        await PowerAsync(layout, now.Metadata.Name, runs: false, VmRevertCommand.Guard(snapshot.Name, ran), timeout, token);
        try
        {
            await LocalSnapshotCommands.RevertAsync(layout, snapshot.Name, timeout, token);
        }
        catch (CommandException e) when (e.Code == ExitCode.Failed && !hasBegun && Rounds() == before)
        {
            await FinishAsync();
            throw;
        }

        await LocalSetup.ApplyAsync(layout, new([], [wanted]), foreground: false, restart: false, token);
        Console.WriteLine($"{now.Metadata.Name} is reverted to {snapshot.Name}");
        await FinishAsync();

        Task FinishAsync() => PowerAsync(layout, now.Metadata.Name, ran, VmRevertCommand.Guard(null, ran: false), timeout, token);

        long Rounds() => volumes.Sum(volume => SnapshotLoop.RecordOf(layout, volume.Uid).Read()?.Fill?.Round ?? 0);
    }
}
