using System.Net.Sockets;
using System.Text.Json;
using Colo.Linux;
using Microsoft.Extensions.Logging;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.VmKeeper;

/// <summary>
/// Supervises one QEMU. It passes each step of <see cref="KeeperPolicy"/> to its activity. A step stores its state before it changes QEMU.
/// One that was interrupted is either repeated, or ends the lockstep.
/// </summary>
internal sealed class Keeper
{
    /// <summary>Time between two steps while QEMU works on a change, and otherwise.</summary>
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan IdlePause = TimeSpan.FromMilliseconds(500);

    private readonly KeptVm vm;
    private readonly GuestWatch guest;
    private readonly BootWatch boots;
    private readonly RunningActivity running;
    private readonly LockstepActivity lockstep;
    private readonly MigrationActivity migration;
    private readonly HotPlug plug;

    private Keeper(KeptVm vm, GuestReader reader, MemoryChannel memory)
    {
        GuestClock clock = new(TimeProvider.System);
        (this.vm, guest, boots, running) = (vm, new(vm, reader, clock), new(vm), new(vm, reader));
        (lockstep, migration, plug) = (new(vm, running, memory), new(vm, running, memory, clock), new(vm));
    }

    public static async Task RunAsync(KeeperOptions options, ILogger log, CancellationToken stop)
    {
        VmDirectory directory = new(options.SocketDirectory, options.VmUid, options.Token);
        Directories.Create(directory.Qemu);

        // The kubelet creates the directory with mode 0755.
        PrivateDirectory.Close(directory.Root);
        using QemuProcess qemu = new(options, directory);
        using MemoryChannel memory = new(directory);
        KeptVm vm = new(options, directory, qemu, new(directory.KeeperState, log), log);
        GuestReader reader = new(options, directory, log);
        Keeper keeper = new(vm, reader, memory);
        using Socket orders = UnixListener.Open(directory.KeeperSocket);
        using Socket errors = UnixListener.Open(Path.Combine(directory.Root, VmDirectory.DiskErrorSocketName));
        try
        {
            AccessServer access = new(directory, AccessServer.SshOf(vm.Machine))
            {
                DescribeBoot = () => keeper.boots.Describe(keeper.guest.HasAgentAnswered),
            };
            await await Task.WhenAny(
                vm.Orders.ServeAsync(orders, keeper.Report, stop), reader.RunAsync(vm.Networks.NeedsDhcpServer, stop),
                keeper.StepAsync(stop), keeper.guest.RunAsync(stop), keeper.lockstep.WatchDisksAsync(errors, stop), access.RunAsync(stop),
                keeper.boots.RunAsync(stop), new TpmStateServer(vm).RunAsync(stop));
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // QEMU continues. The next keeper finds it.
        }
    }

    private async Task StepAsync(CancellationToken stop)
    {
        while (true)
        {
            (VmOrder order, CancellationTokenSource sameGoal, _) = vm.Orders.Latest;
            using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(sameGoal.Token, stop);
            KeeperState own = vm.Own;
            KeeperStep step = guest.Shutdown.Next(own, KeeperPolicy.Next(own, order.Goal, order.Secondary?.Token ?? 0), vm.Orders.IsRecent);
            try
            {
                await RunStepAsync(step, order, either.Token);
            }
            catch (OperationCanceledException) when (either.IsCancellationRequested)
            {
                stop.ThrowIfCancellationRequested();
                continue;
            }
            catch (Exception e) when (e is IOException or SocketException or JsonException or UnauthorizedAccessException)
            {
                await FailAsync(step, Printable.Of(e.Message, VolumeStatus.MaxTextLength));
            }

            if ((vm.Own.State, vm.Own.MigrationFault) == (own.State, own.MigrationFault))
            {
                TimeSpan pause =
                    own.State is VmState.Copying or VmState.Listening or VmState.Migrating or VmState.Migrated ? BusyPause : IdlePause;
                await vm.Qemu.News.WaitAsync(pause, either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                stop.ThrowIfCancellationRequested();
            }
        }
    }

    private async Task RunStepAsync(KeeperStep step, VmOrder order, CancellationToken token)
    {
        switch (step)
        {
            case KeeperStep.StartPrimary or KeeperStep.StartSecondary or KeeperStep.StartTarget:
                await running.StartAsync(step, order, token);
                return;
            case KeeperStep.Abandon when vm.Own.State == VmState.Idle:
                vm.Stored.Enter(VmState.PoweredOff);
                return;
            case KeeperStep.Abandon:
                vm.Stored.Enter(VmState.Failed, "it was ended before it had started");
                return;
            case KeeperStep.GiveUp:
                await vm.DisconnectAndEnterAsync(VmState.Failed, "its node cannot reach the primary of a disk");
                return;
            case KeeperStep.Wait when vm.Own.State is VmState.Idle or VmState.Failed or VmState.PoweredOff:
                return;
        }

        if (guest.IsHung)
        {
            await vm.DisconnectAndEnterAsync(VmState.PoweredOff, "the guest hangs. It has shown no sign of life within spec.hangTimeout");
            return;
        }

        KeepDirectory(step);
        QmpClient monitor = await running.ReachQemuAsync(token);
        await (vm.Own.State == VmState.Running ? plug.ApplyAsync(monitor, order, token) : Task.CompletedTask);
        await (step switch
        {
            KeeperStep.GoLive or KeeperStep.Supervise => running.SuperviseAsync(monitor, token),
            KeeperStep.PressPowerButton => ShutDownAsync(monitor, token),
            KeeperStep.AwaitSource or KeeperStep.ReceiveMemory or KeeperStep.AwaitHandOver or KeeperStep.ResumeOnTarget
                or KeeperStep.BeginMigration or KeeperStep.WatchMigration or KeeperStep.HandOver or KeeperStep.EndMigration =>
                migration.RunAsync(step, monitor, order, token),
            _ => lockstep.RunAsync(step, monitor, order, token),
        });
    }

    /// <summary>A failure here is no reason to give up the VM.</summary>
    private void KeepDirectory(KeeperStep step)
    {
        try
        {
            vm.Qemu.TrimLogs();
            vm.Disks.ShareSockets();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            vm.Log.StepFailed(step, e.Message);
        }
    }

    private async Task ShutDownAsync(QmpClient monitor, CancellationToken token)
    {
        await (vm.Own.State == VmState.Running ? running.SuperviseAsync(monitor, token)
            : guest.Shutdown.IsWanted ? running.KeepRunningAsync(monitor, token)
            : lockstep.LeaveAsync(monitor, token));
        await guest.PressPowerButtonAsync(monitor, token);
    }

    private async Task FailAsync(KeeperStep step, string reason)
    {
        vm.Log.StepFailed(step, reason);
        if (vm.Qemu.HasEnded)
        {
            vm.Stored.Enter(vm.Qemu.HasPoweredOff ? VmState.PoweredOff : VmState.Failed, await vm.Qemu.DescribeEndAsync());
        }
        else if (step is KeeperStep.BeginMigration or KeeperStep.WatchMigration && vm.Own.State == VmState.Migrating)
        {
            // The next step cancels the copy. The guest stays on its networks.
            vm.Stored.Enter(VmState.Migrating, change: state => state with { MigrationFault = reason });
        }
        else
        {
            await vm.DisconnectAndEnterAsync(KeeperPolicy.AfterFailure(step), reason);
        }
    }

    private VmReport Report(VmOrder received)
    {
        (KeeperState own, long version, _) = vm.Stored.Observe();
        VmReport report = new()
        {
            Version = version,
            State = own.State,
            Message = own.Message,
            Qemu = vm.Qemu.Build,
            Processor = vm.Qemu.Processor,
            KvmFault = own.KvmFault ?? "",
            MachineType = vm.Qemu.MachineType,
            Migration = migration.Describe(own),
            Endpoint = own.State == VmState.Listening ? VmEndpoint.Parser.ParseFrom(own.Endpoint) : null,
            SecondaryToken = own.SecondaryToken,
            Revision = own.Revision,
            Checkpoints = vm.Qemu.Checkpoints,
            LastPause = vm.Qemu.LastPause is { } pause ? Wire.Duration.FromTimeSpan(pause) : null,
        };
        guest.Describe(received, report);
        report.Seed = received.WantsSeed ? new SeedDisk(vm.Directory).Load() : report.Seed;
        boots.Describe(received, report);
        plug.Describe(report);
        return report;
    }
}
