using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Agents;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Restarts of an agent that coincide with a second fault. Independent faults would meet like this too rarely.</summary>
internal sealed partial class Injector
{
    /// <summary>Long enough for a failover, or for a guest to write.</summary>
    private static readonly TimeSpan StepTime = TimeSpan.FromSeconds(6);

    private Action? BeginRestart(Fault fault, Machine primary)
    {
        Machine secondary = world.PeerOf(primary);
        if (!IsProtected(primary) || !secondary.IsRunning)
        {
            return null;
        }

        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        return fault.Kind switch
        {
            FaultKind.RejoinSlow => RejoinSlowly(fault, primary),
            FaultKind.RebuiltDuringAttach => RebuildDuringAttach(fault, primary, secondary),
            FaultKind.FormerPrimaryRestarted => RestartFormerPrimary(primary, secondary, guest),
            FaultKind.WritebackFailsOnSecondary => RecopyFromFailedDisk(primary, secondary, guest),
            FaultKind.DiskFailsDuringResync => FailDiskDuringResync(primary, secondary),
            FaultKind.RecopyInterrupted => InterruptRecopy(primary, secondary, guest, times: 1),
            FaultKind.RecopyKeepsBreaking => InterruptRecopy(primary, secondary, guest, times: 3),
            FaultKind.LateCallAtRestart => CallLateAtRestart(primary, guest),
            FaultKind.LineageFailsAtRestart => FailLineageAtRestart(primary, guest),
            FaultKind.GrowthMissed => MissGrowth(fault, primary, guest),
            FaultKind.SecondaryClosesSlowly => CloseSecondarySlowly(primary, secondary, guest),
            FaultKind.PausedWhileWaiting => PauseWhileWaiting(primary, secondary, guest),
            FaultKind.TargetLosesCache => LoseCacheOfTarget(primary, secondary, guest),
            FaultKind.ResyncOutlastsLog => StallResync(primary, secondary, guest),
            FaultKind.LineageFails => FailLineage(primary, secondary),
            FaultKind.MapWritebackFails => FailMapWriteback(primary, secondary),
            FaultKind.ClosedDuringAttach => CloseDuringAttach(primary, secondary),
            _ => FailMapAtStop(primary, secondary, guest),
        };
    }

    private Action RejoinSlowly(Fault fault, Machine primary)
    {
        primary.AnnouncementDelay = fault.Lasts;
        power.Kill(primary);
        power.StartAgent(primary);
        return () => primary.AnnouncementDelay = TimeSpan.Zero;
    }

    private Action RebuildDuringAttach(Fault fault, Machine primary, Machine secondary)
    {
        primary.BeforeAnnouncement = () =>
        {
            primary.BeforeAnnouncement = null;
            if (damage.IsReliedOn(secondary) || !damage.CanRot(FaultKind.ActivityRots, secondary) || !secondary.IsRunning
                || world.Operator!.Process.IsDead)
            {
                return TimeSpan.Zero;
            }

            Later(TimeSpan.Zero, () =>
            {
                power.Kill(secondary);
                damage.Rot(FaultKind.ActivityRots, secondary, dice);
                power.StartAgent(secondary);

                // A leader that is killed would cancel its call.
                Later(StepTime * 2, PauseLeader(fault));
            });
            return StepTime;
        };
        world.Network.Break(primary.Node, secondary.Node);
        return () => primary.BeforeAnnouncement = null;
    }

    private Action PauseLeader(Fault fault)
    {
        SimProcess former = world.Operator!.Process;
        former.Pause();
        formerLeaders.Add(former);
        world.Operator = SimOperator.Start(world);
        return () =>
        {
            former.Continue();
            world.Engine.After(fault.Chance * TimeSpan.FromSeconds(1), former.Kill);
        };
    }

    private Action RestartFormerPrimary(Machine primary, Machine secondary, Guest guest)
    {
        Action heal = Cut((primary.Node, secondary.Node), (secondary.Node, primary.Node));
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(200), () => power.Kill(primary));
        Later(StepTime, () => power.StartAgent(primary));
        Later(StepTime * 2, () => Stop(primary, heal));
        return Nothing;
    }

    private Action RecopyFromFailedDisk(Machine primary, Machine secondary, Guest guest)
    {
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            if (IsProtected(primary))
            {
                secondary.OpenDisk!.FailWriteback(() => IsInSync(secondary));
                power.Kill(primary);
                power.StartAgent(primary);
            }
        });
        return () => RestartAfterFailedFlush(secondary);
    }

    private Action FailDiskDuringResync(Machine primary, Machine secondary)
    {
        power.Kill(secondary);
        Later(StepTime, () =>
        {
            (primary.Disk.ReadFails, primary.Disk.WriteFails) = (1, 1);
            power.StartAgent(secondary);
        });
        Later(StepTime * 2, () => (primary.Disk.ReadFails, primary.Disk.WriteFails) = (0, 0));
        return Nothing;
    }

    private Action StallResync(Machine primary, Machine secondary, Guest guest)
    {
        (primary.AnnouncementDelay, primary.Disk.ReadFails) = (TimeSpan.FromSeconds(2), 1);
        world.Network.Break(primary.Node, secondary.Node);
        Later(StepTime, () => guest.IsPaused = true);
        return () => (primary.AnnouncementDelay, primary.Disk.ReadFails, guest.IsPaused) = (TimeSpan.Zero, 0, false);
    }

    private Action InterruptRecopy(Machine primary, Machine secondary, Guest guest, int times)
    {
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            power.Kill(primary);
            primary.Remount(dice);

            // The guest is connected by the time the recopy starts.
            primary.AnnouncementDelay = TimeSpan.FromMilliseconds(700);
            long brokenAttach = -1;
            primary.BeforeRemoteFlush = () =>
            {
                if (brokenAttach == primary.Attaches)
                {
                    return;
                }

                brokenAttach = primary.Attaches;
                primary.BeforeRemoteFlush = --times > 0 ? primary.BeforeRemoteFlush : null;
                world.Network.Break(primary.Node, secondary.Node);
                Later(TimeSpan.FromMilliseconds(5), guest.ReadBack);
            };
            power.StartAgent(primary);
        });
        return () => (primary.AnnouncementDelay, primary.BeforeRemoteFlush) = (TimeSpan.Zero, null);
    }

    private Action CallLateAtRestart(Machine primary, Guest guest)
    {
        VolumeRef volume = new() { Uid = SimWorld.Uid, Term = world.Arbiter.Record!.Term };
        object call = dice.Pick<object>(
        [
            new DetachSecondaryRequest { Volume = volume },
            new AttachSecondaryRequest { Volume = volume, Resync = ResyncMode.Full },
            new AttachSecondaryRequest { Volume = volume, Peer = new() { Node = "former", ReplicationAddress = "former:1" } },
        ]);
        return RestartWithoutCache(
            primary, guest, () => world.Own(primary.Agent!.Process, Task.WhenAny(primary.Agent.HandleAsync(call, default))));
    }

    private Action FailLineageAtRestart(Machine primary, Guest guest) => RestartWithoutCache(primary, guest, () =>
    {
        primary.Disk.LineageFails = true;
        world.Engine.After(StepTime * 8, () => primary.Disk.LineageFails = false);
    });

    private Action MissGrowth(Fault fault, Machine primary, Guest guest)
    {
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            power.Kill(primary);
            primary.Remount(dice);
            Grow(fault);
            VolumeRecord record = world.Arbiter.Record!;
            formerLeaders.Add(SimOperator.RunOldPlan(
                world,
                new VolumeAction.ReplaceRecord(record, record with { MinSizeBytes = requestedBytes }, "growing"),
                new VolumeAction.Grow(record.Secondary, record.Term, Role.Secondary)));
            Later(StepTime, () => power.StartAgent(primary));
        });
        return Nothing;
    }

    private Action CloseSecondarySlowly(Machine primary, Machine secondary, Guest guest) => RestartWithoutCache(primary, guest, () =>
    {
        secondary.Agent!.Exports.Remove(SimWorld.Uid);
        Later(StepTime * 8, () => Stop(secondary, Nothing));
    });

    private Action PauseWhileWaiting(Machine primary, Machine secondary, Guest guest) => RestartWithoutCache(primary, guest, () =>
    {
        power.Kill(secondary);
        Later(StepTime * 2, primary.Process!.Pause);
        Later(StepTime * 3, () => power.StartAgent(secondary));
        Later(StepTime * 9, primary.Process.Continue);
    });

    private Action LoseCacheOfTarget(Machine primary, Machine target, Guest guest)
    {
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            world.Arbiter.IsDown = true;
            power.Kill(target);
            target.Remount(dice);
            power.StartAgent(target);
            formerLeaders.Add(SimOperator.RunOldPlan(world, new VolumeAction.HoldWrites(primary.Node, world.Arbiter.Record!.Term)));
            Ask(i => i with { SwitchOverTo = target.Node });
            Later(StepTime * 10, () => world.Arbiter.IsDown = false);
        });
        return Nothing;
    }

    private Action RestartWithoutCache(Machine primary, Guest guest, Action beforeAttach)
    {
        guest.WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            power.Kill(primary);
            primary.Remount(dice);
            world.Arbiter.IsDown = true;
            power.StartAgent(primary);
            Later(TimeSpan.FromSeconds(1), beforeAttach);
            Later(TimeSpan.FromSeconds(2), () => world.Arbiter.IsDown = false);
        });
        return () => world.Arbiter.IsDown = false;
    }

    private Action FailLineage(Machine primary, Machine secondary)
    {
        primary.Disk.LineageFails = true;
        world.Network.Break(primary.Node, secondary.Node);
        return () => primary.Disk.LineageFails = false;
    }

    private Action FailMapAtStop(Machine primary, Machine secondary, Guest guest)
    {
        power.Kill(secondary);
        Later(StepTime, () =>
        {
            guest.WriteBurst();
            primary.Disk.MapSyncFails = true;
            Stop(primary, () =>
            {
                primary.Disk.MapSyncFails = false;
                primary.Remount(dice);
                power.StartAgent(secondary);
            });
        });
        return Nothing;
    }

    private Action FailMapWriteback(Machine primary, Machine secondary)
    {
        power.Kill(secondary);
        Later(StepTime, () =>
        {
            if (primary.IsRunning)
            {
                power.Kill(primary);
                primary.Lineage?.DropUnsyncedMarks();
                power.StartAgent(primary);
            }

            power.StartAgent(secondary);
        });
        return Nothing;
    }

    /// <summary>A stopping agent removes its exports first, and closes its listener last.</summary>
    private Action CloseDuringAttach(Machine primary, Machine secondary)
    {
        primary.BeforeLineageRead = () =>
        {
            primary.BeforeLineageRead = null;
            if (secondary is { IsRunning: true, State: { } state, Agent: SimAgent agent })
            {
                agent.Exports.Remove(state.Spec.Uid);
                world.Engine.After(TimeSpan.FromMilliseconds(200), () =>
                {
                    power.Kill(secondary);
                    power.StartAgent(secondary);
                });
            }
        };
        power.Kill(primary);
        power.StartAgent(primary);
        return () => primary.BeforeLineageRead = null;
    }

    /// <summary>Shuts the agent down in order, and starts it again after <paramref name="whileDown"/>.</summary>
    private void Stop(Machine machine, Action whileDown)
    {
        if (machine is { IsRunning: true, Process.IsPaused: false, Agent: SimAgent agent })
        {
            world.Own(agent.Process, agent.ShutDownAsync());
        }

        Later(TimeSpan.FromSeconds(1), () =>
        {
            power.Kill(machine);
            whileDown();
            power.StartAgent(machine);
        });
    }

    private void Later(TimeSpan delay, Action what) => world.Engine.After(delay, () =>
    {
        if (!isOver)
        {
            what();
        }
    });
}
