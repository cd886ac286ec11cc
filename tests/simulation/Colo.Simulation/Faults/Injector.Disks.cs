using Colo.Contracts;
using Colo.Simulation.Agents;
using Colo.Simulation.Guests;
using Colo.Simulation.World;
using Grpc.Core;

namespace Colo.Simulation.Faults;

/// <summary>Faults of a machine's storage and of its guest.</summary>
internal sealed partial class Injector
{
    private Action ReturnOverNewCopy(Fault fault, Machine secondary)
    {
        power.Kill(secondary);
        unmounted[secondary] = secondary.Unmount();
        power.StartAgent(secondary);
        When(() => IsNewCopyInSync(secondary), TimeSpan.FromSeconds(40), isMet =>
        {
            if (isMet)
            {
                Machine primary = world.Machine(world.Arbiter.Record!.Primary);
                power.Kill(primary);
                world.Engine.After(fault.Lasts, () => power.StartAgent(primary));
                world.Coverage.Count("case:an old copy returns over a new one");
            }

            Mount(secondary, evenIfReliedOn: isMet);
        });
        return Nothing;
    }

    private bool IsNewCopyInSync(Machine secondary) =>
        secondary is { IsRunning: true, State: not null } && IsInSync(secondary) && world.Machine(world.Arbiter.Record!.Primary).IsRunning;

    /// <summary>Mounts the pool again, unless the volume now relies on the copy in the directory below it.</summary>
    private void Mount(Machine machine) => Mount(machine, evenIfReliedOn: false);

    private void Mount(Machine machine, bool evenIfReliedOn)
    {
        if (unmounted.Remove(machine, out Pool? pool) && (evenIfReliedOn || machine.State is null || !damage.IsReliedOn(machine)))
        {
            if (machine.IsRunning)
            {
                power.Kill(machine);
            }

            machine.Mount(pool);
            world.Forced.Remounted(machine);
            world.Coverage.Count("case:the pool is mounted again");
            power.StartAgent(machine);
        }
    }

    /// <summary>
    /// Kills the guest while its writes wait for the arbiter. The next guest writes to the same blocks, as in a journal replay.
    /// </summary>
    private Action KillGuest(Machine primary)
    {
        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        world.Arbiter.IsDown = true;
        world.Network.Break(primary.Node, world.PeerOf(primary).Node);
        world.Engine.After(TimeSpan.FromMilliseconds(200), guest.WriteBurst);
        world.Engine.After(TimeSpan.FromMilliseconds(400), () => world.Network.Break(primary.Node, primary.Node));
        world.Engine.After(TimeSpan.FromMilliseconds(1000), guest.WriteBurst);
        return () => world.Engine.After(TimeSpan.FromMilliseconds(1200), () => world.Arbiter.IsDown = false);
    }

    /// <summary>Kills the guest while its packets are delayed, and delivers them when the next guest is running.</summary>
    private Action KillCutOffGuest(Machine primary)
    {
        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        (Action kill, Action deliver) = world.Network.HoldBackAll(guest.Process);
        guest.WriteBurst();
        world.Engine.After(TimeSpan.FromMilliseconds(200), kill);
        world.Engine.After(TimeSpan.FromMilliseconds(800), guest.WriteBurst);
        return () => world.Engine.After(TimeSpan.FromMilliseconds(1000), deliver);
    }

    /// <summary>
    /// Corrupts the map of a degraded primary. Its agent stops in order. A crash would cause a copy of all hot extents, which would hide
    /// the lost bits.
    /// </summary>
    private Action RotMapInUse(Fault fault, Machine primary, Machine secondary)
    {
        power.Kill(secondary);
        When(() => primary.Lineage is { Record.Base.IsNone: false, HasMarks: true }, TimeSpan.FromSeconds(20), _ =>
        {
            world.Engine.After(fault.Chance * TimeSpan.FromSeconds(2), () =>
            {
                if (!isOver && primary.IsRunning && primary.Lineage is not null)
                {
                    Stop(primary, () =>
                    {
                        if (primary.Lineage is not null)
                        {
                            damage.Rot(FaultKind.MapRots, primary, dice);
                        }

                        power.StartAgent(secondary);
                    });
                    return;
                }

                power.StartAgent(secondary);
            });
        });
        return Nothing;
    }

    /// <summary>Takes an offline backup, and restores it when the fault ends.</summary>
    private Action RollBack(Fault fault, Machine machine)
    {
        power.Off(machine);
        Backup? old = machine.BackUp();
        long attachesThen = machine.Attaches;
        world.Engine.After(TimeSpan.FromSeconds(fault.Chance), () => power.On(machine));
        return () =>
        {
            // The product can recognize a backup only if the replica was attached again since.
            bool hasMoved = old is not null && machine.IsUp && !damage.IsOnlyCopy(machine) && machine.Attaches > attachesThen;
            if (hasMoved)
            {
                Replaced(fault, machine, () => machine.PutBack(old!))();
            }
        };
    }

    /// <summary>Powers the machine off, and replaces its disk when the record no longer relies on it.</summary>
    private Action Replaced(Fault fault, Machine machine, Action replace)
    {
        power.Off(machine);
        world.Engine.After(DiskReplacementTime, () => When(() => !damage.IsReliedOn(machine), TimeSpan.FromSeconds(20), isMet =>
        {
            if (isMet && !machine.IsUp)
            {
                replace();
                world.Forced.Remounted(machine);
                world.Trace.Log($"{machine.Node} has another disk: {fault.Kind}");
                world.Coverage.Count($"case:{fault.Kind}");
            }

            power.On(machine);
        }));
        return Nothing;
    }

    private Action MoveAway(Fault fault, Machine secondary)
    {
        world.Excluded.Add(secondary.Node);
        if (secondary.IsUp)
        {
            power.Off(secondary);
        }

        // A silent secondary stays in the record for 30 s. In half of the seeds, the outage may outlast that.
        TimeSpan limit = world.NewDice("long outages").Chance(0.5) ? 3 * fault.Lasts : fault.Lasts;
        When(() => !world.Arbiter.Record!.ReplicatesTo(secondary.Node), limit, isReplaced =>
        {
            world.Coverage.Count(isReplaced ? "case:a third node" : "case:no third node");
            power.On(secondary);
            world.Engine.After(fault.Lasts, () => world.Excluded.Remove(secondary.Node));
        });
        return Nothing;
    }

    private Action DeleteLate(Fault fault, Machine secondary)
    {
        TimeSpan timeout = TimeSpan.FromSeconds(30);
        secondary.LastDelete = null;
        MoveAway(fault, secondary);
        When(() => secondary.LastDelete is not null && world.Excluded.Count == 0, timeout, isDeleted =>
        {
            if (!isDeleted || world.Arbiter.Record is not { Secondary.Length: > 0 } moved || moved.ReplicatesTo(secondary.Node))
            {
                return;
            }

            MoveAway(fault, world.Machine(moved.Secondary));
            When(() => secondary.IsRunning && IsInSync(secondary), timeout, isBack =>
            {
                if (isBack)
                {
                    world.Coverage.Count("case:a delete arrives late");
                    world.Own(secondary.Process!, RepeatAsync(secondary.Agent!, secondary.LastDelete!));
                }
            });
        });
        return Nothing;
    }

    private bool IsInSync(Machine secondary) => world.Arbiter.Record?.IsInSync(secondary.Node) == true;

    private static async Task RepeatAsync(SimAgent agent, DeleteRequest late)
    {
        try
        {
            await agent.HandleAsync(late, CancellationToken.None);
        }
        catch (RpcException)
        {
            // The agent is expected to reject the call.
        }
    }
}
