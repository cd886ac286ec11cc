using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>
/// One fault that reverts a node, a disk's cache or the record to an older state. The product survives that only with the help of the
/// other copy. So these faults run one by one, after the volume has recovered from all others.
/// </summary>
internal sealed partial class Revert(SimWorld world, Fault fault)
{
    /// <summary>Enough for the longest resync, and for the activity log to cool.</summary>
    private static readonly TimeSpan StepTimeout = TimeSpan.FromSeconds(40);

    /// <summary>Short enough to find a resync in progress.</summary>
    private static readonly TimeSpan PollPause = TimeSpan.FromMilliseconds(20);

    /// <summary>Shorter than a call, so that it finds each step of a switchover.</summary>
    private static readonly TimeSpan StepPollPause = TimeSpan.FromMilliseconds(0.5);

    /// <summary>The margin of the failover policy, and two self-checks of the secondary.</summary>
    private static readonly TimeSpan BeyondCheckpointMargin = TimeSpan.FromSeconds(55);

    /// <summary>Longer than the shortest peer timeout, and shorter than a shutdown waits.</summary>
    private static readonly TimeSpan SlowSecondary = TimeSpan.FromSeconds(3);

    private readonly Dice dice = world.NewDice($"revert {fault.Number}");
    private readonly Power power = new(world, $"power of revert {fault.Number}");
    private readonly SimProcess process = world.NewProcess("reverter");
    private (Machine Machine, Backup Files)? snapshot;

    /// <summary>The record at the time of the snapshot, if that is of a primary with an attached secondary.</summary>
    private VolumeRecord? recordOfSnapshot;

    public FaultKind Kind => fault.Kind;

    private VolumeRecord Record => world.Arbiter.Record!;

    private Machine Primary => world.Machine(Record.Primary);

    private Machine Secondary => world.Machine(Record.Secondary);

    private ServeState? Serving => Primary is { IsRunning: true } primary ? primary.Agent!.Volume.Primary?.Replica.ServeState : null;

    private bool IsInSync => Record.SecondaryState == SecondaryState.InSync && Serving == ServeState.Replicating;

    /// <summary>Called at the start of the run.</summary>
    public void Begin()
    {
        if (fault.Kind == FaultKind.RevertedToEarlySnapshot)
        {
            world.Engine.After(fault.At, () =>
            {
                if (world.Machine(fault.Node) is { IsRunning: true, Uncovered: null } machine
                    && machine.Agent!.Volume is { Primary: not null } or { Secondary: not null })
                {
                    TakeSnapshot(machine);
                }
            });
        }
    }

    /// <summary>Called when the volume is Protected. Every node is running again when it returns.</summary>
    public async Task RunAsync()
    {
        world.Trace.Log($"FAULT {fault}");
        await (fault.Kind switch
        {
            FaultKind.RecordRestoredBeforeMove => RestoreRecordAsync(),
            FaultKind.RecordRestoredInSwitchover => RestoreRecordInSwitchoverAsync(),
            FaultKind.ForcedToHalfCopiedDisk => ForceToHalfCopiedAsync(),
            FaultKind.CheckpointsStopped => StopCheckpointsAsync(),
            FaultKind.KilledInFailingFlush or FaultKind.FlushOfOtherVolumeFails => LoseDiskCacheAsync(),
            FaultKind.KilledInFlushBesidePowerLoss => KillBesidePowerLossAsync(),
            FaultKind.KilledInFlushOfPromotion => KillInPromotionAsync(),
            FaultKind.KilledInFlushBesideHeldPrimary => KillBesideHeldPrimaryAsync(SimArbiter.Node),
            FaultKind.KilledInFlushBesideCutOffPrimary => KillBesideHeldPrimaryAsync(SimArbiter.Node, SimOperator.Node),
            FaultKind.CandidateDiesBesideWorseCopy => KillCandidateBesideWorseCopyAsync(),
            FaultKind.LineageHangs => HangLineageAsync(),
            FaultKind.RecordLostInFailover => LoseRecordInFailoverAsync(),
            FaultKind.PrimaryShutDown => ShutDownPrimaryAsync(),
            FaultKind.JournalCutShort => CutJournalAsync(),
            FaultKind.BothShutDown => ShutDownBothAsync(),
            FaultKind.ResyncToSlowDisk => ResyncToSlowDiskAsync(),
            FaultKind.BothFlushesSlow => SlowBothFlushesAsync(),
            FaultKind.WriteBurst => WriteBurstAsync(),
            FaultKind.SlowFlushBesidePowerLoss => SlowFlushBesidePowerLossAsync(),
            FaultKind.LongQueue => FillQueueAsync(),
            FaultKind.PrimaryStalls => StallPrimaryAsync(),
            FaultKind.PoolStaysFull => KeepPoolFullAsync(),
            FaultKind.WriteDuringClearing => WriteDuringClearingAsync(),
            _ => RevertNodeAsync(),
        });
    }

    private async Task RevertNodeAsync()
    {
        if (fault.Kind != FaultKind.RevertedToEarlySnapshot)
        {
            await TakeSnapshotAsync();
            await AgeAsync();
        }

        if (snapshot is var (machine, files)
            && await UntilAsync(() => machine == Primary ? IsInSync : Serving is ServeState.Replicating or ServeState.Degraded))
        {
            await RevertAsync(machine, files);
        }

        PauseGuests(false);
    }

    private async Task TakeSnapshotAsync()
    {
        if (dice.Chance(0.6))
        {
            await CoolAsync();
        }

        Machine machine = fault.Kind is FaultKind.PrimaryRevertedHot or FaultKind.PrimaryRevertedCold ? Primary : Secondary;
        if (fault.Kind is FaultKind.PrimaryRevertedCold or FaultKind.SecondaryRevertedCold)
        {
            await StopAsync(machine);
            TakeSnapshot(machine);
            power.StartAgent(machine);
        }
        else if (fault.Kind == FaultKind.PrimaryRevertedHot && world.NewDice($"resync of revert {fault.Number}").Chance(0.4))
        {
            Machine target = Secondary;
            world.Coverage.Count($"case:a snapshot of the primary is {(await BeginResyncAsync(target) ? "" : "not ")}taken in a resync");
            TakeSnapshot(machine);
            target.Disk.Slowness = TimeSpan.Zero;
        }
        else if (fault.Kind != FaultKind.SecondaryRevertedIntoResync || await BeginResyncAsync(machine))
        {
            TakeSnapshot(machine);
        }

        machine.Disk.Slowness = TimeSpan.Zero;
        PauseGuests(false);
    }

    private void TakeSnapshot(Machine machine)
    {
        snapshot = machine.BackUp() is { } files ? (machine, files) : null;
        recordOfSnapshot = fault.Kind != FaultKind.RevertedToEarlySnapshot && machine == Primary
            && (Record.SecondaryState == SecondaryState.InSync || Serving == ServeState.Replicating) ? Record : null;
        world.Trace.Log($"fault #{fault.Number} takes a snapshot of {machine.Node}");
    }

    private async Task<bool> BeginResyncAsync(Machine secondary)
    {
        PauseGuests(false);
        if (dice.Chance(0.5))
        {
            world.Intent = world.Intent with { Resync = secondary.Node };
        }
        else
        {
            power.Kill(secondary);
            await DelayAsync(1, 5);
            power.StartAgent(secondary);
        }

        secondary.Disk.Slowness = PollPause;
        await UntilAsync(IsResyncing);
        await DelayAsync(0, 0.1);
        return IsResyncing();

        bool IsResyncing() => secondary.Lineage is { Record.Target.IsNone: false };
    }

    /// <summary>The guest writes. An old snapshot may also miss an outage, a restart of the primary or a failover.</summary>
    private async Task AgeAsync()
    {
        world.Guests.Single(g => g.Node == Record.Primary).WriteBurst();
        if (fault.Lasts < Schedule.OldSnapshot)
        {
            await process.Time.DelayAsync(fault.Lasts);
            return;
        }

        Task aged = process.Time.DelayAsync(fault.Lasts);
        await DelayAsync(1, 3);
        switch (await UntilAsync(() => IsInSync) ? dice.Below(6) : -1)
        {
            case 0:
                world.Network.Break(Record.Primary, Record.Secondary);
                break;
            case 1:
                await RestartAsync(Primary);
                break;
            case 2 or 3:
                RequestPromotion();
                break;
        }

        await DelayAsync(1, 3);
        if (dice.Chance(0.6))
        {
            await CoolAsync();
        }

        await aged;
    }

    private async Task RevertAsync(Machine machine, Backup files)
    {
        (bool isCold, bool isPrimary, long term) = (files.State.Clean, machine == Primary, Record.Term);
        string what = $"a {(isPrimary ? "primary" : "secondary")} is reverted to a {(isCold ? "cold" : "hot")} snapshot";
        world.Trace.Log($"{machine.Node}: {what}");
        world.Coverage.Count($"fault:{fault.Kind}");
        world.Coverage.Count($"case:{what}");
        Machine other = isPrimary ? Secondary : Primary;
        power.Off(machine);
        machine.PutBack(files);
        (machine.HasLostWrites, machine.IsReverted) = (!isCold, true);

        // The record alone must reject a cold snapshot.
        bool isAlone = isCold && dice.Chance(0.5);
        if (!isAlone && recordOfSnapshot is { } old && (old.Term, old.Secondary) == (term, Record.Secondary)
            && world.NewDice($"record of revert {fault.Number}").Chance(0.6))
        {
            await RevertRecordAsync(machine, old);
            return;
        }

        if (isAlone)
        {
            world.Coverage.Count("case:a reverted copy returns alone");
            (dice.Chance(0.5) ? power.Kill : (Action<Machine>)power.Off)(other);
        }
        else if (dice.Chance(0.4))
        {
            // Long enough for a failover, or for the primary to degrade.
            await DelayAsync(4, 12);
        }

        long attaches = machine.Attaches;
        power.On(machine);
        for (int left = dice.Chance(0.5) ? 1 + dice.Below(4) : 0; left > 0; left--)
        {
            await DelayAsync(0, dice.Pick([0.002, 0.02]));
            world.Coverage.Count($"case:a reverted copy restarts {(machine.Attaches == attaches ? "before" : "after")} its attach");
            await RestartAsync(machine);
        }

        if (!isPrimary && !isAlone && dice.Chance(0.4))
        {
            // An idle primary may not have noticed the loss of its secondary yet.
            RequestPromotion();
        }

        if (isAlone)
        {
            PauseGuests(false);
            await DelayAsync(20, 60);
            power.On(other);
            power.StartAgent(other);
        }

        await UntilAsync(() => machine.Attaches > attaches);
        machine.IsReverted = false;
        if (isPrimary)
        {
            world.Coverage.Count($"case:a reverted primary is attached {(Record.Term > term ? "after" : "without")} a failover");
        }
    }

    /// <summary>The node also runs the control plane. If the old record names no copy in sync, the user forces the failover.</summary>
    private async Task RevertRecordAsync(Machine machine, VolumeRecord old)
    {
        world.Coverage.Count($"case:a primary is reverted together with a record that says {old.SecondaryState}");
        world.Operator!.Process.Kill();

        // The updates in flight arrive before the restore.
        await DelayAsync(1, 2);
        world.Arbiter.Restore(old);
        long attaches = machine.Attaches;
        power.On(machine);
        await DelayAsync(0, 15);
        world.Operator = SimOperator.Start(world);
        await UntilAsync(() => machine.Attaches > attaches || NeedsForce());
        if (NeedsForce())
        {
            await DelayAsync(3, 5);
            await ForceAsync(until: UntilAsync(() => machine.Attaches > attaches));
        }

        machine.IsReverted = false;

        bool NeedsForce() => machine == Primary && machine.Lineage is { Record.IsRolledBack: true }
            && world.Arbiter.Stored!.SecondaryState != SecondaryState.InSync;
    }

    private async Task ForceAsync(Task until)
    {
        world.Forced.Accept(Record.Term, asksForLatest: true);
        world.Intent = world.Intent with
        {
            Failover = new FailoverRequest(Record.Term, RecoveryPoint.LatestWrite, SimWorld.Uid, AcceptDataLoss: true),
        };
        await until;
        world.Intent = world.Intent with { Failover = null };
    }

    /// <summary>Everything stops, and the record returns to the time before a move. The replaced node starts before the primary.</summary>
    private async Task RestoreRecordAsync()
    {
        (VolumeRecord old, Machine primary, Machine replaced) = (Record, Primary, Secondary);
        power.Kill(replaced);
        world.Excluded.Add(replaced.Node);
        await UntilAsync(() => IsInSync && Secondary != replaced);
        await DelayAsync(1, 3);
        world.Excluded.Clear();
        if (!IsInSync || Secondary == replaced || Record.Term != old.Term)
        {
            power.StartAgent(replaced);
            return;
        }

        Machine third = Secondary;
        world.Coverage.Count($"fault:{fault.Kind}");
        world.Operator!.Process.Kill();
        power.Kill(primary);
        power.Kill(third);

        // The updates in flight arrive before the restore.
        await DelayAsync(1, 2);
        world.Arbiter.Restore(old);
        world.Forced.MayPromoteReplaced(old.Term, replaced, newer: [primary, third]);
        world.Operator = SimOperator.Start(world);
        power.StartAgent(replaced);
        await (dice.Chance(0.5) ? DelayAsync(5, 15) : Task.CompletedTask);
        power.StartAgent(third);
        if (dice.Chance(0.5))
        {
            // Stands in for replaceAfter.
            world.Excluded.Add(primary.Node);
        }

        await process.Time.DelayAsync(fault.Lasts);
        world.Coverage.Count($"case:a replaced copy is {(Primary == replaced ? "" : "not ")}promoted");
        world.Excluded.Clear();
        power.StartAgent(primary);
        await DelayAsync(5, 10);
    }

    /// <summary>The volume must become Protected again without a forced failover.</summary>
    private async Task RestoreRecordInSwitchoverAsync()
    {
        (VolumeRecord old, Machine former, Machine target) = (Record, Primary, Secondary);
        (string Name, Func<bool> IsDone)[] steps =
        [
            ("the release", () => !former.Agent!.Volume.HasReplica),
            ("the change of the record", () => Record.Term > old.Term),
            ("the promotion", () => target.Agent!.Volume.Primary is not null),
            ("the reopening", () => former.Agent!.Volume.Secondary is not null),
        ];
        (string step, Func<bool> isDone) = dice.Pick(steps);
        world.Intent = world.Intent with { SwitchOverTo = target.Node };
        bool isReached = await UntilAsync(isDone, StepPollPause);
        world.Intent = world.Intent with { SwitchOverTo = null };
        if (!isReached)
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        world.Coverage.Count($"case:the record is restored after {step} of a switchover");
        world.Operator!.Process.Kill();

        // The calls and updates in flight arrive before the restore.
        await DelayAsync(0.5, 5);
        world.Arbiter.Restore(old);
        world.Operator = SimOperator.Start(world);
        if (await UntilAsync(() => IsFenced() || world.Arbiter.Stored == Record, StepPollPause) && IsFenced() && dice.Chance(0.5))
        {
            world.Coverage.Count("case:a released primary restarts after it has reported itself");
            power.Kill(former);
            power.StartAgent(former);
        }

        await UntilAsync(() => world.Arbiter.Stored == Record && IsInSync);

        bool IsFenced() => former.Agent!.Volume.Status().State == ReplicaState.Fenced;
    }

    /// <summary>The volume must become Protected again without a forced failover.</summary>
    private async Task LoseRecordInFailoverAsync()
    {
        (VolumeRecord old, Machine candidate) = (Record, Secondary);
        world.Intent = world.Intent with { Failover = new FailoverRequest(old.Term, RecoveryPoint.LatestWrite) };
        bool isRecorded = await UntilAsync(() => Record.Term > old.Term, StepPollPause);
        world.Intent = world.Intent with { Failover = null };
        if (!isRecorded)
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        if (dice.Chance(0.5))
        {
            candidate.Disk.Slowness = fault.Lasts;
            await DelayAsync(0.02, 0.05);
        }

        world.Operator!.Process.Kill();

        // After the longer time, the former primary has read the record.
        await (candidate.Disk.Slowness > TimeSpan.Zero || dice.Chance(0.3) ? DelayAsync(0.1, 2) : DelayAsync(31, 35));

        // If no node has read the failover, a restore leaves nothing to repair.
        if (dice.Chance(0.5) && world.Machines.Any(m => m.State?.RecordRevision > old.Revision))
        {
            world.Arbiter.Restore(old);
        }
        else
        {
            world.Arbiter.Lose();
        }

        world.Operator = SimOperator.Start(world);
        await DelayAsync(5, 10);
        candidate.Disk.Slowness = TimeSpan.Zero;
        await UntilAsync(() => world.Arbiter.Stored == Record && IsInSync);
    }

    private async Task ShutDownPrimaryAsync()
    {
        if (!await UntilAsync(() => IsInSync && world.Checkpoints.HasChangedSince(Secondary)))
        {
            return;
        }

        (Machine primary, long term) = (Primary, Record.Term);
        world.Coverage.Count($"fault:{fault.Kind}");
        if (world.Profile.PeerTimeout < SlowSecondary && Secondary.Process is { } slow)
        {
            slow.Pause();
            world.Engine.After(SlowSecondary, slow.Continue);
        }

        await StopAsync(primary);
        if (Record.Term == term && (Record.SecondaryState != SecondaryState.InSync || world.Checkpoints.HasChangedSince(Secondary)))
        {
            world.Violated(new("3 an orderly stop discards no write", $"the secondary is Stale, or its checkpoint is old: {Record}"));
        }

        await UntilAsync(() => Record.Term > term);
        await process.Time.DelayAsync(fault.Lasts);
        power.StartAgent(primary);
    }

    /// <summary>The page cache hides the loss. So the check evicts it when the volume has recovered.</summary>
    private async Task LoseDiskCacheAsync()
    {
        Machine machine = fault.Node == Record.Primary ? Primary : Secondary;
        world.Guests.Single(g => g.Node == Record.Primary).WriteBurst();
        if (!await UntilAsync(() => IsInSync && machine.Medium!.DirtySectors().Length > 0, StepPollPause))
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        world.Coverage.Count($"case:the disk of a {(machine == Primary ? "primary" : "secondary")} discards its cache");
        PauseGuests(true);
        long attaches = machine.Attaches;
        if (fault.Kind == FaultKind.KilledInFailingFlush)
        {
            power.Kill(machine);
            machine.Medium!.InterruptFailingFlush();
            await process.Time.DelayAsync(fault.Lasts);

            // A primary flushes its secondary before it copies a block back.
            machine.BeforeRemoteFlush = !dice.Chance(0.5) ? null : () =>
            {
                machine.BeforeRemoteFlush = null;
                world.Network.Break(Record.Primary, Record.Secondary);
            };
            power.StartAgent(machine);
        }
        else
        {
            machine.OpenDisk!.LoseCache();
        }

        bool hasRecovered = await UntilAsync(() => machine.Attaches > attaches && IsInSync
            && Primary.Agent!.Volume.Primary!.Replica.ResyncProgress is not { State: ResyncState.Copying });
        machine.BeforeRemoteFlush = null;
        PauseGuests(false);
        if (hasRecovered && machine.Medium!.DropCache())
        {
            world.Violated(new("9 the copies are equal", $"{machine.Node} is in sync, but has some writes only in its page cache"));
        }
    }

    /// <summary>The operator returns when the secondary no longer refuses to take over, and the primary still waits for it.</summary>
    private async Task KillBesidePowerLossAsync()
    {
        (Machine primary, Machine secondary) = (Primary, Secondary);
        world.Operator!.Process.Kill();
        await DelayAsync(1, 2);
        long term = Record.Term;
        world.Guests.Single(g => g.Node == primary.Node).WriteBurst();
        if (await UntilAsync(() => IsInSync && secondary.Medium!.DirtySectors().Length > 0, StepPollPause))
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            power.Kill(primary);
            primary.Medium!.HasInterruptedFlush = true;
            power.Off(secondary);
            power.On(secondary);
            await DelayAsync(10, 10.5);
            power.StartAgent(primary);
            await process.Time.DelayAsync(fault.Lasts);
        }

        world.Operator = SimOperator.Start(world);
        await UntilAsync(() => IsInSync);
        if (Record.Term > term && Primary == secondary)
        {
            world.Violated(new("3 failover gives every acknowledged write", $"{secondary.Node} lost power, but replaced a complete copy"));
        }
    }

    private async Task KillInPromotionAsync()
    {
        (Machine candidate, long term) = (Secondary, Record.Term);
        world.Guests.Single(g => g.Node == Record.Primary).WriteBurst();
        world.Intent = world.Intent with { Failover = new FailoverRequest(term, RecoveryPoint.LatestWrite) };
        if (!await UntilAsync(() => Record.Term > term, StepPollPause) || candidate.State!.Spec.Role != Role.Secondary)
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        power.Kill(candidate);
        candidate.Medium!.InterruptFailingFlush();
        await process.Time.DelayAsync(fault.Lasts);
        power.StartAgent(candidate);
        if (await UntilAsync(() => IsInSync) && Record.Term == term + 1)
        {
            world.Violated(new("3 failover gives every acknowledged write", $"{candidate.Node} died in a flush, but was promoted"));
        }
    }

    /// <summary>The former primary is back first. The candidate returns within the takeover timeout, so it must serve.</summary>
    private async Task KillCandidateBesideWorseCopyAsync()
    {
        (Machine former, Machine candidate, long term) = (Primary, Secondary, Record.Term);
        bool isReverted = dice.Chance(0.5);
        await (isReverted ? CoolAsync() : Task.CompletedTask);
        Backup? files = isReverted ? former.BackUp() : null;
        PauseGuests(false);
        world.Guests.Single(g => g.Node == former.Node).WriteBurst();

        // A younger snapshot is recognized only while the candidate's agent keeps running.
        await process.Time.DelayAsync(isReverted ? Schedule.OldSnapshot : default);
        world.Guests.Single(g => g.Node == former.Node).WriteBurst();
        if (!await UntilAsync(() => IsInSync && former.Medium!.DirtySectors().Length > 0, StepPollPause) || Record.Term != term)
        {
            return;
        }

        if (files is null)
        {
            power.Kill(former);
            former.Medium!.InterruptFailingFlush();
        }
        else
        {
            power.Off(former);
            former.PutBack(files);
            (former.HasLostWrites, former.IsReverted) = (true, true);
        }

        world.Intent = world.Intent with { Failover = new FailoverRequest(term, RecoveryPoint.LatestWrite) };
        bool isHit = await UntilAsync(() => Record.Term > term, StepPollPause) && candidate.State!.Spec.Role == Role.Secondary;
        if (isHit)
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            Interrupt(candidate, mayLosePower: isReverted);
        }

        power.On(former);
        power.StartAgent(former);
        await process.Time.DelayAsync(fault.Lasts);
        power.On(candidate);
        power.StartAgent(candidate);
        await UntilAsync(() => Serving is ServeState.Degraded or ServeState.Replicating);
        if (isHit && Primary == former)
        {
            world.Violated(new("3 failover gives every acknowledged write", $"{former.Node} had lost writes, but took over again"));
        }

        await UntilAsync(() => IsInSync);
        former.IsReverted = false;
    }

    private void Interrupt(Machine machine, bool mayLosePower)
    {
        if (mayLosePower && dice.Chance(0.4))
        {
            power.Off(machine);
            return;
        }

        power.Kill(machine);
        machine.Medium!.HasInterruptedFlush |= dice.Chance(0.5);
    }

    private async Task KillBesideHeldPrimaryAsync(params string[] unreachable)
    {
        (Machine primary, Machine secondary) = (Primary, Secondary);
        Array.ForEach(unreachable, node => world.Network.Cut(primary.Node, node));
        world.Guests.Single(g => g.Node == primary.Node).WriteBurst();
        if (await UntilAsync(() => IsInSync && Primary == primary && secondary.Medium!.DirtySectors().Length > 0, StepPollPause))
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            power.Kill(secondary);
            secondary.Medium!.InterruptFailingFlush();
            power.StartAgent(secondary);
            await process.Time.DelayAsync(fault.Lasts);
            if (Primary == secondary)
            {
                world.Violated(new("3 failover gives every acknowledged write", $"{secondary.Node} died in a flush, but took over"));
            }
        }

        Array.ForEach(unreachable, node => world.Network.Heal(primary.Node, node));
        await UntilAsync(() => IsInSync);
    }

    /// <summary>No other fault may run, because it could cause the failover.</summary>
    private async Task HangLineageAsync()
    {
        (DiskFaults disk, long term) = (Primary.Disk, Record.Term);
        disk.LineageHangs = true;
        if (await UntilAsync(() => disk.Hung.Count > 0) && IsInSync)
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            if (!await UntilAsync(() => Record.Term > term))
            {
                world.Violated(new("14 recovery", $"the lineage of {Record.Primary} hangs, and no failover follows"));
            }
            else if (Record.RollbackTerm > term)
            {
                world.Violated(new("3 a slow disk discards no write", $"the failover goes to the last checkpoint: {Record}"));
            }
        }

        await process.Time.DelayAsync(fault.Lasts);
        disk.EndHang();
    }

    private async Task ForceToHalfCopiedAsync()
    {
        (Machine primary, Machine secondary) = (Primary, Secondary);
        power.Kill(secondary);
        await DelayAsync(5, 10);
        power.StartAgent(secondary);
        secondary.Disk.Slowness = PollPause;
        await UntilAsync(IsHalfCopied);
        await DelayAsync(0.02, 0.05);
        secondary.Disk.Slowness = TimeSpan.Zero;
        if (!IsHalfCopied())
        {
            return;
        }

        world.Coverage.Count($"fault:{fault.Kind}");
        power.Kill(primary);
        power.Off(secondary);
        power.On(secondary);
        await DelayAsync(4, 5);
        await ForceAsync(until: process.Time.DelayAsync(fault.Lasts));
        power.StartAgent(primary);

        bool IsHalfCopied() => secondary.Lineage is { Record.Target.IsNone: false };
    }

    /// <summary>Invariant 3. The guest writes for the whole time, or only at its start.</summary>
    private async Task StopCheckpointsAsync()
    {
        (Machine primary, Machine secondary) = (Primary, Secondary);
        world.Operator!.Process.Kill();
        await DelayAsync(1, 2);
        long term = Record.Term;
        bool hasWritten = await UntilAsync(() => world.Checkpoints.HasChangedSince(secondary));
        PauseGuests(dice.Chance(0.5));
        Profile profile = world.Profile;
        await process.Time.DelayAsync((2 * (profile.CheckpointInterval!.Value + profile.HeartbeatTimeout)) + BeyondCheckpointMargin);
        PauseGuests(false);
        power.Kill(primary);
        if (dice.Chance(0.7))
        {
            await (dice.Chance(0.5) ? StopAsync(secondary) : Task.CompletedTask);
            power.Kill(secondary);
            power.StartAgent(secondary);
        }

        world.Operator = SimOperator.Start(world);
        await process.Time.DelayAsync(fault.Lasts);
        world.Coverage.Count($"fault:{fault.Kind}");
        if (hasWritten && Record.Term > term)
        {
            world.Violated(new("3 no automatic failover discards old writes", $"{secondary.Node} took over: {world.Operator.Message}"));
        }

        power.StartAgent(primary);
    }

    /// <summary>A simulated disk has few extents. While the guest writes, the activity log covers any snapshot.</summary>
    private async Task CoolAsync()
    {
        PauseGuests(true);
        await UntilAsync(() => Primary.Lineage is { Activity.Count: 0 });
    }

    private void RequestPromotion() => world.Intent = dice.Chance(0.5)
        ? world.Intent with { SwitchOverTo = Record.Secondary }
        : world.Intent with { Failover = new FailoverRequest(Record.Term) };

    private async Task RestartAsync(Machine machine)
    {
        switch (dice.Below(3))
        {
            case 0:
                await StopAsync(machine);
                break;
            case 1:
                power.Kill(machine);
                break;
            default:
                power.Off(machine);
                power.On(machine);
                break;
        }

        power.StartAgent(machine);
    }

    private async Task StopAsync(Machine machine)
    {
        SimAgent agent = machine.Agent!;
        Task stopped = agent.ShutDownAsync();
        world.Own(agent.Process, stopped);
        await UntilAsync(() => stopped.IsCompleted || agent.Process.IsDead);
        power.Kill(machine);
    }

    private void PauseGuests(bool isPaused)
    {
        foreach (Guests.Guest guest in world.Guests)
        {
            guest.IsPaused = isPaused;
        }
    }

    private Task DelayAsync(double minSeconds, double maxSeconds) =>
        process.Time.DelayAsync(dice.Between(TimeSpan.FromSeconds(minSeconds), TimeSpan.FromSeconds(maxSeconds)));

    private async Task<bool> UntilAsync(Func<bool> isMet, TimeSpan? pause = null)
    {
        for (TimeSpan limit = world.Engine.Elapsed + StepTimeout; !isMet() && world.Engine.Elapsed < limit;)
        {
            await process.Time.DelayAsync(pause ?? PollPause);
        }

        return isMet();
    }
}
