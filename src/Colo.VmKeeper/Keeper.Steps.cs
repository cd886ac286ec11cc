using System.Diagnostics;
using Colo.Contracts;
using Google.Protobuf;
using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

// Each step stores its state before it changes QEMU. A step that was interrupted is either repeated, or ends the lockstep.
internal sealed partial class Keeper
{
    /// <summary>The copy of the memory may pause while the secondary allocates its second copy.</summary>
    private static readonly TimeSpan CopyStallTimeout = TimeSpan.FromSeconds(30);

    private static readonly string CopyStall = $"the copy of the memory has made no progress for {CopyStallTimeout.TotalSeconds} s";

    /// <summary>A secondary that answers needs milliseconds. One that does not gets no further write, and becomes Stale.</summary>
    private static readonly TimeSpan DropWait = TimeSpan.FromSeconds(1);

    private long progressAt = Stopwatch.GetTimestamp();
    private long copiedBytes;
    private long seenCheckpoints;
    private TimeSpan appliedInterval;
    private PacketHold hold = new();

    /// <summary>False after a lockstep or a restart of the keeper, which then connects the networks again.</summary>
    private bool isConnected;

    /// <summary>The last attempt to drop a secondary VM on the disks. A restarted keeper makes a new one.</summary>
    private (long Token, Task<bool> Attempt) drop = (0, Task.FromResult(true));

    private VmMachine Machine => field ??= VolumeDocument.FromJson<VmMachine>(options.Machine);

    private VmDisks Disks => field ??= new(Machine, directory, options.Token);

    private VmNetworks Networks => new(Machine, options, qemu.ConnectAsync);

    private string Accelerator => options.Accelerator != "auto" ? options.Accelerator : own.KvmFault is null ? "kvm" : "tcg";

    private async Task RunStepAsync(KeeperStep step, VmOrder current, CancellationToken token)
    {
        switch (step)
        {
            case KeeperStep.StartPrimary or KeeperStep.StartSecondary or KeeperStep.StartTarget
                when Machine.HasSeed && current.Seed.IsEmpty:
                return;
            case KeeperStep.StartPrimary or KeeperStep.StartSecondary or KeeperStep.StartTarget:
                if (Machine.HasSeed)
                {
                    new SeedDisk(directory).Store(current.Seed);
                }

                await StartAsync(step, token);
                return;
            case KeeperStep.Abandon when own.State == VmState.Idle:
                Enter(VmState.PoweredOff);
                return;
            case KeeperStep.Abandon:
                Enter(VmState.Failed, "it was ended before it had started");
                return;
            case KeeperStep.GiveUp:
                await DisconnectAndEnterAsync(VmState.Failed, "its node cannot reach the primary of a disk");
                return;
            case KeeperStep.Wait when own.State is VmState.Idle or VmState.Failed or VmState.PoweredOff:
                return;
        }

        if (hang.IsHung)
        {
            await DisconnectAndEnterAsync(VmState.PoweredOff, "the guest hangs. It has shown no sign of life within spec.hangTimeout");
            return;
        }

        KeepDirectory(step);
        if (own.State == VmState.Starting)
        {
            qemu.Start(QemuArguments.Of(Machine, own, options.Token, Networks), Accelerator, own.IsSecondary);
        }

        Lockstep lockstep = new(await qemu.ConnectAsync(token), Machine, directory);
        if (own is { IsSecondary: true, State: VmState.Listening or VmState.Following or VmState.Isolated }
            && step != KeeperStep.TakeOver && await Disks.FindLossAsync(token) is { } loss)
        {
            Enter(VmState.Failed, loss);
            return;
        }

        await (step switch
        {
            KeeperStep.GoLive or KeeperStep.Supervise => SuperviseAsync(lockstep.Monitor, token),
            KeeperStep.PressPowerButton => ShutDownAsync(lockstep, token),
            KeeperStep.Listen => ListenAsync(lockstep, current, token),
            KeeperStep.WaitForPrimary => WaitForPrimaryAsync(lockstep, token),
            KeeperStep.BeginProtection => BeginProtectionAsync(lockstep, current, token),
            KeeperStep.WatchCopy => WatchCopyAsync(lockstep, token),
            KeeperStep.WatchCheckpoints => WatchCheckpointsAsync(lockstep, current, token),
            KeeperStep.EndProtection => EndProtectionAsync(lockstep, token),
            KeeperStep.TakeOver => TakeOverAsync(lockstep, token),
            KeeperStep.AwaitSource => AwaitSourceAsync(new(lockstep, directory), current, token),
            KeeperStep.ReceiveMemory => ReceiveMemoryAsync(new(lockstep, directory), token),
            KeeperStep.ResumeOnTarget => ResumeAfterMigrationAsync(lockstep.Monitor, token),
            KeeperStep.BeginMigration => BeginMigrationAsync(new(lockstep, directory), current, token),
            KeeperStep.WatchMigration => WatchMigrationAsync(new(lockstep, directory), current, token),
            KeeperStep.EndMigration => EndMigrationAsync(new(lockstep, directory), token),
            _ => Task.CompletedTask,
        });
    }

    /// <summary>A failure here is no reason to give up the VM.</summary>
    private void KeepDirectory(KeeperStep step)
    {
        try
        {
            qemu.TrimLogs();
            Disks.LinkSockets();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.StepFailed(step, e.Message);
        }
    }

    private async Task StartAsync(KeeperStep step, CancellationToken token)
    {
        (bool isSecondary, bool isTarget) = (step == KeeperStep.StartSecondary, step == KeeperStep.StartTarget);
        if (isSecondary || isTarget)
        {
            // A primary runs without a missing network. An instance that should replace it would be useless.
            await Networks.PrepareAsync(token);
        }

        if (isSecondary)
        {
            Disks.CreateScratchImages();
        }

        string? fault = options.Accelerator == "auto" ? await KvmProbe.FindFaultAsync(options.Qemu, directory.Root, token) : null;
        if (fault is not null)
        {
            log.Emulates(fault);
        }

        Enter(
            VmState.Starting,
            change: state => state with { IsSecondary = isSecondary, IsTarget = isTarget, WasInLockstep = isSecondary, KvmFault = fault });
    }

    private async Task SuperviseAsync(QmpClient monitor, CancellationToken token)
    {
        _ = DropSecondaryAsync();
        Enter(VmState.Running, await ConnectAndRunAsync(monitor, token));
    }

    /// <returns>The problem of the VM, or nothing.</returns>
    private async Task<string> ConnectAndRunAsync(QmpClient monitor, CancellationToken token)
    {
        string problem = "";
        bool wasConnected = isConnected &= !Networks.HasLostBridge;
        try
        {
            await (wasConnected ? Task.CompletedTask : Networks.ConnectAsync(token));
        }
        catch (IOException e)
        {
            problem = e.Message;
        }

        string? pause = await KeepRunningAsync(monitor, token);
        if (!wasConnected && problem.Length == 0)
        {
            await monitor.RunAsync("announce-self", new() { ["initial"] = 20, ["max"] = 200, ["rounds"] = 5, ["step"] = 50 }, token);
            isConnected = true;
        }

        return pause ?? (problem.Length > 0 ? problem : reader.Fault);
    }

    private async Task ShutDownAsync(Lockstep lockstep, CancellationToken token)
    {
        if (own.State == VmState.Running)
        {
            await SuperviseAsync(lockstep.Monitor, token);
        }
        else if (!shutdown.IsWanted)
        {
            // The record still has the secondary, which may continue from the last checkpoint. So no client may see anything later.
            isConnected = false;
            await Networks.DisconnectAsync();
            Enter(VmState.Isolated, "its pod is ending");
            await lockstep.ContinueAsPrimaryAsync(token);
        }
        else
        {
            await KeepRunningAsync(lockstep.Monitor, token);
        }

        bool isFirst = !shutdown.IsWanted;
        if (shutdown.TakePress())
        {
            await lockstep.Monitor.RunAsync("system_powerdown", null, token);
        }

        _ = isFirst && Volatile.Read(ref agentNeeded).TrySetResult();
    }

    private async Task ResumeAfterMigrationAsync(QmpClient monitor, CancellationToken token)
    {
        await ResumeOnTargetAsync(monitor, token);

        // Only the source knows the length of the last pass.
        clock.NotePause((own.MigrationPause?.Value ?? TimeSpan.Zero) + GuestClock.Tolerance);
    }

    /// <summary>Resumes a VM that is paused. QEMU also pauses it if a disk fails. Only a full pool is worth waiting for.</summary>
    /// <returns>Why the VM may pause again, or null.</returns>
    private async Task<string?> KeepRunningAsync(QmpClient monitor, CancellationToken token)
    {
        string status = (await monitor.RunAsync("query-status", null, token))["status"].Text;
        if (status is "internal-error" or "guest-panicked")
        {
            throw new IOException(status == "internal-error" ? qemu.DescribeInternalError() : $"QEMU reports {status}");
        }

        if (status is "prelaunch" or "paused" or "postmigrate" or "colo")
        {
            await monitor.RunAsync("cont", null, token);
        }

        if (status != "io-error")
        {
            return null;
        }

        QmpValue disks = await monitor.RunAsync("query-block", null, token);
        if (disks.Items.FirstOrDefault(disk => disk["io-status"].OptionalText == "failed") is { Exists: true } failed)
        {
            throw new IOException(
                $"{failed["device"].Text} has failed or lost writes, or another VM has replaced this one. The agent's log says why");
        }

        await monitor.RunAsync("cont", null, token);
        return "the VM is paused, because the pool of a disk is full";
    }

    private async Task ListenAsync(Lockstep lockstep, VmOrder current, CancellationToken token)
    {
        qemu.RequireLockstep();
        VmEndpoint endpoint = await lockstep.ListenAsync(options.Address, current, token);
        memory.Listen(endpoint);
        Enter(VmState.Listening, change: state => state with { Endpoint = endpoint.ToByteArray() });
    }

    private async Task WaitForPrimaryAsync(Lockstep lockstep, CancellationToken token)
    {
        // If this keeper has restarted before the primary connected, the primary is refused, and the secondary is replaced.
        await memory.TryReceiveAsync(lockstep.Monitor, token);
        if (await lockstep.HasBegunAsync(token))
        {
            Enter(VmState.Following, change: state => state with { Endpoint = null });
        }
    }

    private async Task BeginProtectionAsync(Lockstep lockstep, VmOrder current, CancellationToken token)
    {
        VmEndpoint secondary = current.Secondary;
        Enter(
            VmState.Copying,
            change: state => state with
            {
                SecondaryToken = secondary.Token,
                ComparesPackets = secondary.ComparesPackets,
                MigrationFault = null,
            });
        qemu.ForgetLockstep();
        hold = new();
        appliedInterval = current.CheckpointInterval.ToTimeSpan();
        await Networks.DropUnheldFramesAsync(token);
        await lockstep.ProtectAsync(secondary, appliedInterval, token);
    }

    private async Task WatchCopyAsync(Lockstep lockstep, CancellationToken token)
    {
        if (await lockstep.HasBegunAsync(token))
        {
            Enter(VmState.Protected, change: state => state with { WasInLockstep = true });
        }
        else
        {
            RequireProgress(await lockstep.AdvanceCopyAsync(own.ComparesPackets != false, token));
        }
    }

    private void RequireProgress(long copied)
    {
        if (copied != copiedBytes)
        {
            (copiedBytes, progressAt) = (copied, Stopwatch.GetTimestamp());
        }
        else if (Stopwatch.GetElapsedTime(progressAt) > CopyStallTimeout)
        {
            throw new IOException(CopyStall);
        }
    }

    /// <summary>Relies on events, because ordinary commands wait while QEMU hangs on a dead peer.</summary>
    private async Task WatchCheckpointsAsync(Lockstep lockstep, VmOrder current, CancellationToken token)
    {
        if (qemu.HasLostLockstep || qemu.HasDiskError)
        {
            throw new IOException(qemu.HasDiskError ? "a request to a disk has failed" : "a checkpoint has failed");
        }

        if (own.IsSecondary || current.Goal != VmGoal.Protect)
        {
            return;
        }

        if (own.ComparesPackets != current.ComparePackets)
        {
            throw new IOException("the lockstep began with another setting of protection.comparePackets");
        }

        if (Networks.HasLostBridge)
        {
            // Only a VM that runs alone repairs and reports this.
            throw new IOException("the primary VM has lost a bridge");
        }

        TimeSpan interval = current.CheckpointInterval.ToTimeSpan();
        TimeSpan limit = (interval > appliedInterval ? interval : appliedInterval) + current.HeartbeatTimeout.ToTimeSpan();
        if (qemu.Checkpoints != seenCheckpoints)
        {
            (seenCheckpoints, progressAt) = (qemu.Checkpoints, Stopwatch.GetTimestamp());
            if (interval != appliedInterval)
            {
                await lockstep.SetIntervalAsync(appliedInterval = interval, token);
            }

            if (!current.ComparePackets && !lockstep.Monitor.IsBusy
                && hold.Adapt(Networks.CountSentPackets(), seenCheckpoints, qemu.LastPause ?? TimeSpan.Zero))
            {
                // The next step notices a QEMU that hangs or has ended.
                _ = Task.WhenAny(lockstep.SetHoldAsync(hold.Milliseconds, token));
            }
        }
        else if (Stopwatch.GetElapsedTime(progressAt) > limit)
        {
            if (!await lockstep.IsFrozenAsync(current.HeartbeatTimeout.ToTimeSpan(), token))
            {
                throw new IOException($"no checkpoint has completed for {new Duration(limit)}");
            }

            // Isolated would blame the secondary, which is needed for the takeover.
            await DisconnectAndEnterAsync(VmState.Failed, "QEMU is frozen");
        }
    }

    private async Task EndProtectionAsync(Lockstep lockstep, CancellationToken token)
    {
        Enter(VmState.Separating);
        await Task.WhenAny(DropSecondaryAsync(), Task.Delay(DropWait, token));

        // The packets that were held leave in a moment. If this fails, the next step reports it.
        await Task.WhenAny(isConnected ? Task.CompletedTask : Networks.ConnectAsync(token));
        await lockstep.ContinueAsPrimaryAsync(token);

        // The next step removes the filters of the taps, and retries if that fails.
        isConnected = false;
        Enter(VmState.Running);
    }

    /// <summary>Starts an attempt, unless one is running or has succeeded. A failure never stops the VM.</summary>
    private Task<bool> DropSecondaryAsync()
    {
        bool isFirst = drop.Token != own.SecondaryToken;
        if (isFirst || drop.Attempt is { IsCompleted: true, Result: false })
        {
            drop = (own.SecondaryToken, TryAsync(own.SecondaryToken));
        }

        return drop.Attempt;

        async Task<bool> TryAsync(long secondaryToken)
        {
            try
            {
                await Disks.DropSecondaryAsync(secondaryToken);
                log.Dropped(secondaryToken);
                return true;
            }
            catch (Exception e)
            {
                log.DropFailed(isFirst ? LogLevel.Warning : LogLevel.Debug, secondaryToken, e.Message);
                return false;
            }
        }
    }

    /// <summary>
    /// The VM comes before its disks, because it may still be loading a checkpoint whose packets are already out. The network comes last,
    /// so that no client gets an answer before the disks hold what the guest has written.
    /// </summary>
    private async Task TakeOverAsync(Lockstep lockstep, CancellationToken token)
    {
        Enter(VmState.Separating);
        long start = Stopwatch.GetTimestamp();
        await lockstep.ContinueAsSecondaryAsync(qemu, token);
        TimeSpan left = Stopwatch.GetElapsedTime(start);
        await Disks.TakeOverAsync(token);
        log.TookOver(left.TotalMilliseconds, (Stopwatch.GetElapsedTime(start) - left).TotalMilliseconds);
        await lockstep.RemoveTriggersAsync(token);
        Enter(VmState.Starting, change: state => state with { IsSecondary = false });
    }
}
