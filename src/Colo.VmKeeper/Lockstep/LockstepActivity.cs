using System.Diagnostics;
using System.Net.Sockets;
using Google.Protobuf;

namespace Colo.VmKeeper;

/// <summary>The steps of a lockstep, on the primary and on the secondary. Its state is the stored <see cref="VmState"/>.</summary>
internal sealed class LockstepActivity(KeptVm vm, RunningActivity running, MemoryChannel memory)
{
    /// <summary>A secondary that answers needs milliseconds. One that does not gets no further write, and becomes Stale.</summary>
    private static readonly TimeSpan DropWait = TimeSpan.FromSeconds(1);

    private readonly Convergence convergence = new();
    private readonly Progress copied = new(vm.Stored);
    private readonly Progress checkpoints = new(vm.Stored);
    private TimeSpan appliedInterval;
    private PacketHold hold = new();

    public async Task RunAsync(KeeperStep step, QmpClient monitor, VmOrder order, CancellationToken token)
    {
        if (vm.Own is { IsSecondary: true, State: VmState.Listening or VmState.Following or VmState.Isolated }
            && step != KeeperStep.TakeOver && await vm.Disks.FindLossAsync(token) is { } loss)
        {
            vm.Stored.Enter(VmState.Failed, loss);
            return;
        }

        LockstepCommands lockstep = new(monitor, vm.Machine, vm.Directory);
        await (step switch
        {
            KeeperStep.Listen => ListenAsync(lockstep, order, token),
            KeeperStep.WaitForPrimary => WaitForPrimaryAsync(lockstep, token),
            KeeperStep.BeginProtection => BeginProtectionAsync(lockstep, order, token),
            KeeperStep.WatchCopy => WatchCopyAsync(lockstep, token),
            KeeperStep.WatchCheckpoints => WatchCheckpointsAsync(lockstep, order, token),
            KeeperStep.EndProtection => EndProtectionAsync(lockstep, token),
            KeeperStep.TakeOver => TakeOverAsync(lockstep, token),
            _ => Task.CompletedTask,
        });
    }

    /// <summary>The record still has the secondary, which may continue from the last checkpoint. So no client may see more.</summary>
    public async Task LeaveAsync(QmpClient monitor, CancellationToken token)
    {
        await vm.Networks.DisconnectAsync();
        vm.Stored.Enter(VmState.Isolated, "its pod is ending");
        await new LockstepCommands(monitor, vm.Machine, vm.Directory).ContinueAsPrimaryAsync(token);
    }

    /// <summary>Ends the checkpoints before QEMU sees a disk error. See <see cref="VmDirectory.DiskErrorSocketName"/>.</summary>
    public async Task WatchDisksAsync(Socket listener, CancellationToken stop)
    {
        while (true)
        {
            using Socket agent = await listener.AcceptAsync(stop);
            if (vm.Qemu.Monitor is { } monitor && vm.Own.State != VmState.Running)
            {
                vm.Qemu.NoteDiskError();
                await Task.WhenAny(new MemoryCopy(monitor, vm.Directory).CutConnectionsAsync(stop));
            }
        }
    }

    private async Task ListenAsync(LockstepCommands lockstep, VmOrder order, CancellationToken token)
    {
        vm.Qemu.RequireLockstep();
        VmEndpoint endpoint = await lockstep.ListenAsync(vm.Options.Address, order, token);
        memory.Listen(endpoint);
        vm.Stored.Enter(VmState.Listening, change: state => state with { Endpoint = endpoint.ToByteArray() });
    }

    private async Task WaitForPrimaryAsync(LockstepCommands lockstep, CancellationToken token)
    {
        // If this keeper has restarted before the primary connected, the primary is refused, and the secondary is replaced.
        await memory.TryReceiveAsync(lockstep.Monitor, token);
        if (await lockstep.HasBegunAsync(token))
        {
            vm.Stored.Enter(VmState.Following, change: state => state with { Endpoint = null });
        }
    }

    private async Task BeginProtectionAsync(LockstepCommands lockstep, VmOrder order, CancellationToken token)
    {
        VmEndpoint secondary = order.Secondary;
        vm.Stored.Enter(
            VmState.Copying,
            change: state => state with
            {
                SecondaryToken = secondary.Token,
                ComparesPackets = secondary.ComparesPackets,
                MigrationFault = null,
            });
        vm.Qemu.ForgetLockstep();
        hold = new();
        appliedInterval = order.CheckpointInterval.ToTimeSpan();
        await vm.Firmware.WatchFlashAsync(lockstep.Monitor, token);
        await lockstep.ProtectAsync(secondary, appliedInterval, vm.Holder, token);
    }

    private async Task WatchCopyAsync(LockstepCommands lockstep, CancellationToken token)
    {
        if (await lockstep.HasBegunAsync(token))
        {
            vm.Stored.Enter(VmState.Protected, change: state => state with { WasInLockstep = true });
        }
        else
        {
            copied.RequireCopied(await lockstep.AdvanceCopyAsync(vm.Own.ComparesPackets != false, convergence, token));
        }
    }

    /// <summary>Relies on events, because ordinary commands wait while QEMU hangs on a dead peer.</summary>
    private async Task WatchCheckpointsAsync(LockstepCommands lockstep, VmOrder order, CancellationToken token)
    {
        if (vm.Qemu.HasLostLockstep || vm.Qemu.HasDiskError)
        {
            throw new IOException(vm.Qemu.HasDiskError ? "a request to a disk has failed" : "a checkpoint has failed");
        }

        if (vm.Own.IsSecondary || order.Goal != VmGoal.Protect)
        {
            return;
        }

        if (vm.Own.ComparesPackets != order.ComparePackets)
        {
            throw new IOException("the lockstep began with another setting of protection.comparePackets");
        }

        if (vm.Qemu.HasFlashChanged)
        {
            throw new IOException(VmFirmware.FlashChanged);
        }

        if (vm.Networks.HasLostBridge)
        {
            // Only a VM that runs alone repairs and reports this.
            throw new IOException("the primary VM has lost a bridge");
        }

        await (vm.Machine.Networks.Count > 0 ? vm.Holder.RequireAsync(order.HeartbeatTimeout.ToTimeSpan(), token) : Task.CompletedTask);
        long count = vm.Qemu.Checkpoints;
        TimeSpan interval = order.CheckpointInterval.ToTimeSpan();
        TimeSpan limit = (interval > appliedInterval ? interval : appliedInterval) + order.HeartbeatTimeout.ToTimeSpan();
        if (checkpoints.Note(count))
        {
            if (interval != appliedInterval)
            {
                await lockstep.SetIntervalAsync(appliedInterval = interval, token);
            }

            if (!order.ComparePackets && !lockstep.Monitor.IsBusy
                && hold.Adapt(vm.Networks.CountSentPackets(), count, vm.Qemu.LastPause ?? TimeSpan.Zero))
            {
                // The next step notices a QEMU that hangs or has ended.
                _ = Task.WhenAny(lockstep.SetHoldAsync(hold.Milliseconds, token));
            }
        }
        else if (checkpoints.Stall > limit)
        {
            if (!await lockstep.IsFrozenAsync(order.HeartbeatTimeout.ToTimeSpan(), token))
            {
                throw new IOException($"no checkpoint has completed for {new Duration(limit)}");
            }

            // Isolated would blame the secondary, which is needed for the takeover.
            await vm.DisconnectAndEnterAsync(VmState.Failed, "QEMU is frozen");
        }
    }

    private async Task EndProtectionAsync(LockstepCommands lockstep, CancellationToken token)
    {
        vm.Stored.Enter(VmState.Separating);
        await Task.WhenAny(running.DropSecondaryAsync(), Task.Delay(DropWait, token));

        // The guest's frames leave again in a moment. If this fails, the next step reports it.
        await Task.WhenAny(vm.Networks.IsAnnounced ? Task.CompletedTask : vm.Networks.ConnectAsync(token));
        await lockstep.ContinueAsPrimaryAsync(token);

        // The next step announces the guest, and retries if that fails.
        vm.Networks.IsAnnounced = false;
        vm.Stored.Enter(VmState.Running);
    }

    /// <summary>
    /// The VM comes before its disks, because it may still be loading a checkpoint whose packets are already out. The network comes last,
    /// so that no client gets an answer before the disks hold what the guest has written.
    /// </summary>
    private async Task TakeOverAsync(LockstepCommands lockstep, CancellationToken token)
    {
        vm.Stored.Enter(VmState.Separating);
        long start = Stopwatch.GetTimestamp();
        await lockstep.ContinueAsSecondaryAsync(vm.Qemu, token);
        await vm.Firmware.TakeOverFlashAsync(lockstep.Monitor, token);
        TimeSpan left = Stopwatch.GetElapsedTime(start);
        await vm.Disks.TakeOverAsync(token);
        vm.Log.TookOver(left.TotalMilliseconds, (Stopwatch.GetElapsedTime(start) - left).TotalMilliseconds);
        await lockstep.RemoveTriggersAsync(token);
        vm.Stored.Enter(VmState.Starting, change: state => state with { IsSecondary = false });
    }
}
