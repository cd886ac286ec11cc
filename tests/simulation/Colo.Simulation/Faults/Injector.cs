using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Agents;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Starts and ends the faults of a schedule.</summary>
internal sealed partial class Injector(SimWorld world, IReadOnlyList<Fault> schedule)
{
    /// <summary>Minimum time to replace a disk. Every record update in flight has arrived by then.</summary>
    private static readonly TimeSpan DiskReplacementTime = TimeSpan.FromSeconds(12);

    private readonly Dice dice = world.NewDice("injector");
    private readonly List<Fault> waiting = [.. schedule.Where(f => f.After is not null)];
    private readonly List<(string Phase, Fault Fault)> awaitingPhase = [];
    private readonly Power power = new(world);
    private readonly FileDamage damage = new(world);
    private readonly List<SimProcess> formerLeaders = [];
    private readonly Dictionary<Machine, Pool> unmounted = [];
    private bool isOver;
    private long requestedBytes = world.Profile.FirstBytes;

    public void Begin()
    {
        foreach (Fault fault in schedule.Where(f => f.After is null))
        {
            world.Engine.After(fault.At, () => Inject(fault));
        }

        world.Coverage.Counted = Happened;
        AvoidTwoInterruptedFlushes();
    }

    /// <summary>Ends all faults and injects no more.</summary>
    public void End()
    {
        isOver = true;
        world.Coverage.Counted = null;
        formerLeaders.ForEach(leader => leader.Kill());
        detached.Keys.ToList().ForEach(Reattach);
        unmounted.Keys.ToList().ForEach(Mount);
        foreach (Machine machine in world.Machines)
        {
            Repair(machine);
        }

        foreach (string one in Nodes())
        {
            foreach (string other in Nodes().Where(n => n != one))
            {
                world.Network.Heal(one, other);
            }
        }

        world.Network.ExtraDelay = TimeSpan.Zero;
        (world.Arbiter.IsDown, world.Arbiter.LosesAnswers, world.Arbiter.Slowness) = (false, 0, TimeSpan.Zero);
        world.RepeatsCalls = 0;
        world.Excluded.Clear();
        if (world.Operator!.Process.IsDead)
        {
            world.Operator = SimOperator.Start(world);
        }
    }

    private IEnumerable<string> Nodes() => [.. world.Machines.Select(m => m.Node), SimArbiter.Node, SimOperator.Node];

    private void Repair(Machine machine)
    {
        world.Verifies.Heal(machine);
        RestartAfterFailedFlush(machine);
        machine.Disk.Clear();
        (machine.AnnouncementDelay, machine.BeforeRemoteFlush, machine.BeforeLineageRead) = (TimeSpan.Zero, null, null);
        machine.BeforeAnnouncement = null;
        machine.OpenDisk?.CancelFailedWriteback();
        world.Guests.Single(g => g.Node == machine.Node).IsPaused = false;
        machine.Medium?.Recover();
        machine.Disk.EndHang();
        (machine.Buffers.IsFull, machine.Buffers.RecordFails) = (false, false);
        machine.Buffers.RepairWriteback();
        machine.EndStateHang();
        if (machine.Process is { IsPaused: true } process)
        {
            process.Continue();
        }

        if (!machine.IsUp)
        {
            power.On(machine);
        }
        else
        {
            if (machine.Agent!.IsStopping)
            {
                power.Kill(machine);
            }

            power.StartAgent(machine);
        }
    }

    /// <summary>Restarts the agent after a failed flush, as an administrator would.</summary>
    private void RestartAfterFailedFlush(Machine machine)
    {
        if (machine is { IsRunning: true, Disk.HasFailedFlush: true })
        {
            power.Kill(machine);
            power.StartAgent(machine);
        }

        machine.Disk.HasFailedFlush = false;
    }

    private void Happened(string what, long count)
    {
        foreach ((string Phase, Fault Fault) one in awaitingPhase.Count == 0 ? [] : awaitingPhase.ToArray())
        {
            if (FailoverPhases.Of(world).Contains(one.Phase))
            {
                awaitingPhase.Remove(one);
                world.Engine.After(
                    dice.Chance(0.5) ? TimeSpan.Zero : dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(2)),
                    () => FailPrimary(one.Phase, one.Fault));
            }
        }

        foreach (Fault fault in waiting.FindAll(f => f.Nth == count && f.After == what))
        {
            waiting.Remove(fault);
            world.Engine.After(fault.At, () => Inject(fault));
        }
    }

    private void Inject(Fault fault)
    {
        if (isOver)
        {
            return;
        }

        Machine machine = world.Machine(fault.Node);
        Machine other = world.Profile.Copies > 2 && world.Copies.Except([machine]).ToArray() is [_, ..] others
            ? dice.Pick(others)
            : world.PeerOf(machine);
        world.Trace.Log($"FAULT {fault}");
        IReadOnlyList<string> during = FailoverPhases.WantedBy(world, fault, machine, other);
        if (!IsUnrecoverable(fault, machine) && Begin(fault, machine, other) is { } end)
        {
            world.Coverage.Count($"fault:{fault.Kind}");
            CountInterrupted(during);
            world.Engine.After(fault.Lasts, () =>
            {
                if (!isOver)
                {
                    world.Trace.Log($"fault #{fault.Number} {fault.Kind} ends");
                    end();
                }
            });
        }
    }

    private void CountInterrupted(IReadOnlyList<string> phases)
    {
        foreach (string phase in phases)
        {
            world.Coverage.Count($"case:failover during {phase}");
        }
    }

    /// <summary>Runs the action when the condition holds or the wait times out. Does nothing after <see cref="End"/>.</summary>
    private void When(Func<bool> isMet, TimeSpan timeout, Action<bool> what, double pauseMilliseconds = 100)
    {
        TimeSpan pause = TimeSpan.FromMilliseconds(pauseMilliseconds);
        if (!isOver && (isMet() || timeout <= TimeSpan.Zero))
        {
            what(isMet());
        }
        else if (!isOver)
        {
            world.Engine.After(pause, () => When(isMet, timeout - pause, what, pauseMilliseconds));
        }
    }

    /// <returns>The action that ends the fault, or null if the fault does not apply now.</returns>
    private Action? Begin(Fault fault, Machine machine, Machine other)
    {
        DiskFaults disk = machine.Disk;
        switch (fault.Kind)
        {
            case FaultKind.AgentKilled when machine.IsRunning:
                power.Kill(machine);
                return () => power.StartAgent(machine);
            case FaultKind.AgentsKilled when machine.IsRunning && other.IsRunning:
                power.Kill(machine);
                power.Kill(other);
                return () =>
                {
                    power.StartAgent(machine);
                    world.Engine.After(fault.Chance * TimeSpan.FromSeconds(4), () => power.StartAgent(other));
                };
            case FaultKind.AgentRestarted when machine.IsRunning && !machine.Process!.IsPaused:
                SimAgent ending = machine.Agent!;
                world.Own(ending.Process, ending.ShutDownAsync());
                return () =>
                {
                    if (machine.Agent == ending && machine.IsRunning)
                    {
                        power.Kill(machine);
                        power.StartAgent(machine);
                    }
                };
            case FaultKind.PowerLost when machine.IsUp:
                power.Off(machine);
                return () => power.On(machine);
            case FaultKind.PoolRemounted when machine.IsRunning:
                power.Kill(machine);
                machine.Remount(dice);
                return () => power.StartAgent(machine);
            case var kind when SingleLoss.CacheKinds.Contains(kind) && machine is { IsRunning: true, Medium: { } cached }:
                return BeginCacheFault(fault, machine, cached);
            case FaultKind.ReplicaUnusable when machine.IsRunning:
                return MakeUnusable(machine);
            case FaultKind.SharedOutage when world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } cut:
                return CutOffBoth(world.Machine(cut.Primary), world.Machine(cut.Secondary));
            case FaultKind.StateFileHangs:
                machine.HungStateWrites = [];
                return machine.EndStateHang;
            case FaultKind.RejoinInterrupted when world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } joined:
                return InterruptRejoin(world.Machine(joined.Primary), world.Machine(joined.Secondary), fault.Lasts);
            case FaultKind.PowerLostOnBoth when world.Profile.Copies > 2 && fault.Chance < 0.1:
                return PowerOffAll();
            case FaultKind.PowerLostOnBoth when machine.IsUp && other.IsUp:
                power.Off(machine);
                power.Off(other);
                TimeSpan later = dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(10));
                return () =>
                {
                    power.On(machine);
                    world.Engine.After(later, () => power.On(other));
                };
            case FaultKind.BothDownStaleFirst when machine.IsUp && other.IsUp && world.Arbiter.Record is { } pair:
                return StaleFirst(fault, world.Machine(pair.Primary), world.Machine(pair.Secondary));
            case FaultKind.Paused when machine.IsRunning:
                SimProcess paused = machine.Process!;
                paused.Pause();
                return paused.Continue;
            case FaultKind.FailoverDuringCheckpoint:
                return InjectDuring("checkpoint", fault, i => i with { Checkpoint = true });
            case FaultKind.FailoverDuringResync:
                world.Network.Break(machine.Node, other.Node);
                return InjectDuring("resync", fault, i => i);
            case FaultKind.FailoverDuringCommit when world.Profile.CheckpointInterval is not null && world.Arbiter.Record is { } committed:
                return InjectDuring(
                    "commit", fault, i => i with { Failover = new FailoverRequest(committed.Term, RecoveryPoint.LastCheckpoint) });
            case FaultKind.FailoverDuringFailover when world.Arbiter.Record is { } promoted:
                return InjectDuring("failover", fault, i => i with { Failover = new FailoverRequest(promoted.Term) });
            case FaultKind.PeersCut:
                return Cut((machine.Node, other.Node), (other.Node, machine.Node));
            case FaultKind.PeersCutOneWay:
                return Cut((machine.Node, other.Node));
            case FaultKind.NodeCutOff:
                return Cut([.. Nodes().Where(n => n != machine.Node).SelectMany(n => new[] { (machine.Node, n), (n, machine.Node) })]);
            case FaultKind.ArbiterCutOff:
                return dice.Chance(0.5)
                    ? Cut((machine.Node, SimArbiter.Node), (SimArbiter.Node, machine.Node))
                    : Cut((SimArbiter.Node, machine.Node));
            case FaultKind.ControlCutOff:
                return Cut((machine.Node, SimOperator.Node), (SimOperator.Node, machine.Node));
            case FaultKind.ConnectionsBroken:
                world.Network.Break(machine.Node, other.Node);
                return Nothing;
            case FaultKind.FlowHeldBack:
                return world.Network.HoldBack(machine.Node, other.Node);
            case FaultKind.NetworkSlow:
                world.Network.ExtraDelay = fault.Chance * TimeSpan.FromMilliseconds(400);
                return () => world.Network.ExtraDelay = TimeSpan.Zero;
            case FaultKind.ArbiterDown:
                world.Arbiter.IsDown = true;
                return () => world.Arbiter.IsDown = false;
            case FaultKind.ArbiterLosesAnswers:
                world.Arbiter.LosesAnswers = fault.Chance;
                return () => world.Arbiter.LosesAnswers = 0;
            case FaultKind.ArbiterSlow:
                world.Arbiter.Slowness = fault.Chance * TimeSpan.FromSeconds(3);
                return () => world.Arbiter.Slowness = TimeSpan.Zero;
            case FaultKind.RecordLost when world.Arbiter.Record is not null:
                world.Arbiter.Lose();
                return Nothing;
            // If the newest primary hangs, the old record cannot be recognised. See "Limits" in the README.
            case FaultKind.RecordRestored
                when world.Arbiter.Record is { } newest && world.Machine(newest.Primary).Process?.IsPaused != true:
                world.Arbiter.Restore(dice);
                return Nothing;
            case FaultKind.RecordEdited
                when world.Arbiter.Stored is { Secondary.Length: > 0 } stored && stored == world.Arbiter.Record
                && world.Machine(stored.Primary) is { IsRunning: true, Process.IsPaused: false }:
                world.Arbiter.Edit(dice);
                return Nothing;
            case FaultKind.GuestKilled when world.Arbiter.Record is { } served:
                return KillGuest(world.Machine(served.Primary));
            case FaultKind.GuestKilledWhileCutOff when world.Arbiter.Record is { } serving:
                return KillCutOffGuest(world.Machine(serving.Primary));
            case FaultKind.UpdateArrivesLate when world.Arbiter.Record is { } updated:
                return DelayUpdate(fault, world.Machine(updated.Primary));
            case FaultKind.WritebackFails when world.Arbiter.Record is { } written:
                return FailWriteback(fault, world.Machine(written.Primary));
            case FaultKind.WritebackFailsOnSecondary or FaultKind.RejoinSlow or FaultKind.FormerPrimaryRestarted or FaultKind.MapFailsAtStop
                or FaultKind.DiskFailsDuringResync or FaultKind.RecopyInterrupted or FaultKind.RecopyKeepsBreaking
                or FaultKind.ResyncOutlastsLog or FaultKind.LineageFails or FaultKind.LateCallAtRestart
                or FaultKind.LineageFailsAtRestart or FaultKind.GrowthMissed or FaultKind.SecondaryClosesSlowly
                or FaultKind.PausedWhileWaiting or FaultKind.TargetLosesCache
                or FaultKind.MapWritebackFails or FaultKind.ClosedDuringAttach or FaultKind.RebuiltDuringAttach
                when world.Arbiter.Record is { } restarted:
                return BeginRestart(fault, world.Machine(restarted.Primary));
            case FaultKind.ReadsFail:
                disk.ReadFails = fault.Chance;
                return () => disk.ReadFails = 0;
            case FaultKind.WritesFail:
                disk.WriteFails = fault.Chance;
                return () => disk.WriteFails = 0;
            case FaultKind.FlushesFail:
                disk.FlushFails = fault.Chance;
                return () =>
                {
                    disk.FlushFails = 0;
                    RestartAfterFailedFlush(machine);
                };
            case FaultKind.DiskFull:
                disk.IsFull = fault.Chance;
                return () => disk.IsFull = 0;
            case FaultKind.BuffersFull:
                machine.Buffers.IsFull = true;
                return () => machine.Buffers.IsFull = false;
            case FaultKind.BuffersScarce when world.Arbiter.Record is { Secondary.Length: > 0 } scarce:
                world.Machine(scarce.Secondary).Buffers.RoomGrains = BufferMemory.ScarceGrains;
                return Nothing;
            case FaultKind.EpochRecordFails when world.Arbiter.Record is { Secondary.Length: > 0 } failing:
                BufferMemory buffers = world.Machine(failing.Secondary).Buffers;
                buffers.RecordFails = true;
                return () => buffers.RecordFails = false;
            case FaultKind.BufferWritebackFails:
                return machine.Buffers.FailWriteback(dice);
            case FaultKind.RemountedAfterStop when machine.IsRunning:
                Stop(machine, () => machine.RemountAfterStop(dice));
                return Nothing;
            case FaultKind.DiskSlow:
                disk.Slowness = fault.Chance * TimeSpan.FromMilliseconds(700);
                return () => disk.Slowness = TimeSpan.Zero;
            case FaultKind.DiskHangs:
                disk.Hangs = true;
                return disk.EndHang;
            case FaultKind.OnlyDiskFileHangs:
                (disk.Hangs, disk.ProbeResponds) = (true, true);
                return disk.EndHang;
            case FaultKind.SectorsUnreadable when machine.Medium is { } medium:
                int bad = dice.Below(medium.Sectors - 8);
                Enumerable.Range(bad, 1 + dice.Below(8)).ToList().ForEach(medium.MakeUnreadable);
                return Nothing;
            case FaultKind.DiskRolledBack when machine.IsUp:
                return RollBack(fault, machine);
            case FaultKind.DiskRestored or FaultKind.DiskForeign
                when machine.IsUp && !damage.IsOnlyCopy(machine) && machine.State is not null && machine.Medium is not null:
                return Replaced(
                    fault, machine,
                    fault.Kind == FaultKind.DiskRestored ? () => damage.Restore(machine) : () => damage.BecomeForeign(machine));
            case FaultKind.MapRots when world.Arbiter.Record is { SecondaryState: Contracts.SecondaryState.InSync } pair
                && world.Machine(pair.Primary).IsRunning && world.Machine(pair.Secondary).IsRunning:
                return RotMapInUse(fault, world.Machine(pair.Primary), world.Machine(pair.Secondary));
            case FaultKind.StateRots or FaultKind.LineageRots or FaultKind.ActivityRots or FaultKind.BuffersRot when machine.IsRunning:
                if (!damage.CanRot(fault.Kind, machine))
                {
                    return null;
                }

                power.Kill(machine);
                damage.Rot(fault.Kind, machine, dice);
                return () => power.StartAgent(machine);
            case FaultKind.CallsRepeated:
                world.RepeatsCalls = 0.7;
                return () => world.RepeatsCalls = world.Profile.RepeatsCalls;
            case FaultKind.DeleteArrivesLate
                when world.Excluded.Count == 0 && world.Arbiter.Record is { SecondaryState: Contracts.SecondaryState.InSync } whole:
                return DeleteLate(fault, world.Machine(whole.Secondary));
            case FaultKind.ReplicasChanged or FaultKind.SingleCopyMoved:
                return CopyChanges.Begin(world, fault);
            case FaultKind.SecondaryReplaced
                when world.Profile.HasSpareNode && world.Excluded.Count == 0 && world.Arbiter.Record is { Secondary.Length: > 0 } placed:
                return MoveAway(fault, world.Machine(placed.Secondary));
            case FaultKind.ClockJumps when machine.IsRunning:
                machine.Process!.Time.Skew += TimeSpan.FromHours((fault.Chance * 40) - 20);
                return Nothing;
            case FaultKind.OperatorKilled when !world.Operator!.Process.IsDead:
                world.Operator.Process.Kill();
                return () => world.Operator = SimOperator.Start(world);
            case FaultKind.OperatorPaused when !world.Operator!.Process.IsDead:
                return PauseLeader(fault);
            case FaultKind.PoolMissing when machine.IsRunning && machine.State is not null && !unmounted.ContainsKey(machine):
                power.Kill(machine);
                unmounted[machine] = machine.Unmount();
                power.StartAgent(machine);
                return () =>
                    When(() => machine.State is null || !damage.IsReliedOn(machine), TimeSpan.FromSeconds(20), _ => Mount(machine));
            case FaultKind.PoolReturnsOverNewCopy
                when world.Profile.KeepsLineage && world.Arbiter.Record is { SecondaryState: Contracts.SecondaryState.InSync } both
                && world.Machine(both.Primary).IsRunning && world.Machine(both.Secondary) is { IsRunning: true, State: not null } copy
                && !unmounted.ContainsKey(copy):
                return ReturnOverNewCopy(fault, copy);
            case FaultKind.PoolDetached when CanDetach(machine):
                Detach(fault, machine, new(null, null, null, false, false, machine.DiskIdentity));
                return Nothing;
            case FaultKind.PoolDetachedOverOlderCopy when world.Profile.KeepsLineage && CanDetach(machine):
                return DetachOverOlderCopy(fault, machine, other);
            case FaultKind.AcceptedCopyReverted
                when world.Profile.KeepsLineage && world.Arbiter.Record is { Secondary.Length: > 0 } accepted
                && CanDetach(world.Machine(accepted.Secondary)):
                return AcceptAndRevert(fault, world.Machine(accepted.Secondary));
            case FaultKind.SwitchoverAsked:
                return Ask(i => i with { SwitchOverTo = machine.Node });
            case FaultKind.FailoverAsked when world.Arbiter.Record is { } record:
                return Ask(i => i with { Failover = new FailoverRequest(record.Term) });
            case FaultKind.ForcedOverUnreachable or FaultKind.ForcedDuringResync or FaultKind.ForcedOverOldRecord
                when world.Arbiter.Record is { Secondary.Length: > 0 } forced:
                return ForceFailover(fault, world.Machine(forced.Primary), world.Machine(forced.Secondary));
            case FaultKind.CheckpointAsked:
                return Ask(i => i with { Checkpoint = true });
            case FaultKind.GrowthAsked when world.Arbiter.Record is { Initialized: true } && requestedBytes < world.Profile.DiskBytes:
                return Grow(fault);
            case FaultKind.VerifyAsked:
                return Ask(i => i with { Verify = $"verify {fault.Number}" });
            case var kind when DamageFaults.OwnKinds.Contains(kind):
                return BeginDamage(fault, machine, other);
            case FaultKind.SecondaryRots when !world.Profile.HasChecksums && world.Arbiter.Record is { Secondary.Length: > 0 } copied:
                int sector = dice.Below(world.Registers.Count);
                return world.Verifies.TryRot(
                    world.Machine(copied.Primary), world.Machine(copied.Secondary), sector, 1 + dice.Below(300), dice) ? Nothing : null;
            case FaultKind.ResyncAsked:
                // The copy is deleted and rebuilt. A repeated delete call must not remove the new one.
                world.RepeatsCalls = 0.7;
                Ask(i => i with { Resync = machine.Node });
                return () => world.RepeatsCalls = world.Profile.RepeatsCalls;
            default:
                return null;
        }
    }

    private static void Nothing()
    {
    }

    private Action Ask(Func<VolumeIntent, VolumeIntent> change)
    {
        world.Intent = change(world.Intent);
        return Nothing;
    }

    private Action Grow(Fault fault)
    {
        long maxBytes = world.Profile.DiskBytes;
        requestedBytes = Math.Min(maxBytes, requestedBytes + (maxBytes / 4));
        world.RequestSize(fault.Chance < 0.1 ? 2 * maxBytes : requestedBytes);
        return () => world.RequestSize(requestedBytes);
    }

    private Action Cut(params (string From, string To)[] ways)
    {
        foreach ((string from, string to) in ways)
        {
            world.Network.Cut(from, to);
        }

        return () =>
        {
            foreach ((string from, string to) in ways)
            {
                world.Network.Heal(from, to);
            }
        };
    }

    /// <summary>Requests an operation, and injects the fault when it is running.</summary>
    private Action InjectDuring(string phase, Fault fault, Func<VolumeIntent, VolumeIntent> ask)
    {
        awaitingPhase.Add((phase, fault));
        Ask(ask);
        return () => awaitingPhase.Remove((phase, fault));
    }

    private void FailPrimary(string phase, Fault fault)
    {
        if (isOver || world.Machine(world.Arbiter.Record!.Primary) is not { IsRunning: true } primary
            || !FailoverPhases.Of(world).Contains(phase))
        {
            return;
        }

        if (fault.Kind == FaultKind.ForcedDuringResync)
        {
            Force(fault, primary);
            return;
        }

        world.Trace.Log($"fault #{fault.Number} {fault.Kind}: {primary.Node} fails");
        world.Coverage.Count($"case:failover during {phase}");
        switch (dice.Below(3))
        {
            case 0:
                power.Kill(primary);
                if (phase == "failover" && dice.Chance(0.5) && primary.State is not null && !unmounted.ContainsKey(primary))
                {
                    // Its agent starts before its pool is mounted.
                    unmounted[primary] = primary.Unmount();
                    power.StartAgent(primary);
                    world.Engine.After(fault.Lasts, () => Mount(primary));
                    break;
                }

                if (dice.Chance(0.5))
                {
                    // The disk loses its unflushed writes.
                    primary.Remount(dice);
                }

                world.Engine.After(fault.Lasts, () => power.StartAgent(primary));
                break;
            case 1:
                power.Off(primary);
                world.Engine.After(fault.Lasts, () => power.On(primary));
                break;
            default:
                SimProcess paused = primary.Process!;
                paused.Pause();
                world.Engine.After(fault.Lasts, paused.Continue);
                break;
        }
    }

    private Action PowerOffAll()
    {
        Machine[] running = [.. world.Machines.Where(machine => machine.IsUp)];
        Array.ForEach(running, power.Off);
        world.Coverage.Count("case:all nodes lose power");
        return () => Array.ForEach(running, one => Later(dice.Between(TimeSpan.Zero, StepTime), () => power.On(one)));
    }

    private Action StaleFirst(Fault fault, Machine primary, Machine secondary)
    {
        power.Off(secondary);
        When(() => world.Arbiter.Record is { SecondaryState: not Contracts.SecondaryState.InSync }, TimeSpan.FromSeconds(20), isStale =>
        {
            if (primary.IsUp)
            {
                power.Off(primary);
            }

            power.On(secondary);
            world.Coverage.Count(isStale ? "case:both down, the stale one back first" : "case:both down");
            world.Engine.After(fault.Lasts, () => power.On(primary));
        });
        return Nothing;
    }
}
