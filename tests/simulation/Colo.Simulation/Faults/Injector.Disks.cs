using Colo.Contracts;
using Colo.Simulation.Agents;
using Colo.Simulation.Guests;
using Colo.Simulation.World;
using Grpc.Core;

namespace Colo.Simulation.Faults;

/// <summary>Faults of what a machine stores (its pool, its disk and its map), and of its guest.</summary>
internal sealed partial class Injector
{
    private Action ReturnOverNewCopy(Fault fault, Machine secondary)
    {
        power.Kill(secondary);
        unmounted[secondary] = secondary.Unmount();
        power.StartAgent(secondary);
        When(() => IsNewCopyInSync(secondary), TimeSpan.FromSeconds(40), isSo =>
        {
            if (isSo)
            {
                Machine primary = world.Machine(world.Arbiter.Record!.Primary);
                power.Kill(primary);
                world.Engine.After(fault.Lasts, () => power.StartAgent(primary));
                world.Coverage.Count("case:an old copy returns over a new one");
            }

            Mount(secondary, evenIfCountedOn: isSo);
        });
        return Nothing;
    }

    private bool IsNewCopyInSync(Machine secondary) =>
        secondary is { IsRunning: true, State: not null } && IsInSync(secondary) && world.Machine(world.Arbiter.Record!.Primary).IsRunning;

    /// <summary>Unless the volume relies on what was created in the empty directory meanwhile.</summary>
    private void Mount(Machine machine) => Mount(machine, evenIfCountedOn: false);

    private void Mount(Machine machine, bool evenIfCountedOn)
    {
        if (unmounted.Remove(machine, out Pool? pool) && (evenIfCountedOn || machine.State is null || !evidence.IsCountedOn(machine)))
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

    /// <summary>While its writes wait for the arbiter, which has to record that the secondary is lost. The next guest writes to the same blocks, as
    /// one that replays its journal.</summary>
    private Action KillGuest(Machine primary)
    {
        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        world.Arbiter.IsDown = true;
        world.Network.Break(primary.Node, world.PeerOf(primary).Node);
        world.Engine.After(TimeSpan.FromMilliseconds(200), guest.WriteMuch);
        world.Engine.After(TimeSpan.FromMilliseconds(400), () => world.Network.Break(primary.Node, primary.Node));
        world.Engine.After(TimeSpan.FromMilliseconds(1000), guest.WriteMuch);
        return () => world.Engine.After(TimeSpan.FromMilliseconds(1200), () => world.Arbiter.IsDown = false);
    }

    /// <summary>Its network fails, and it is killed. When the next guest is at work, the network delivers what the dead one had sent.</summary>
    private Action KillCutOffGuest(Machine primary)
    {
        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        (Action kill, Action deliver) = world.Network.HoldBackAll(guest.Process);
        guest.WriteMuch();
        world.Engine.After(TimeSpan.FromMilliseconds(200), kill);
        world.Engine.After(TimeSpan.FromMilliseconds(800), guest.WriteMuch);
        return () => world.Engine.After(TimeSpan.FromMilliseconds(1000), deliver);
    }

    /// <summary>Only what a primary alone has marked depends on its map: so the other copy is away, until the map has rotted. Its agent alone: a
    /// machine that goes down makes every hot extent suspect, which hides what the map has lost.</summary>
    private Action RotMapInUse(Fault fault, Machine primary, Machine secondary)
    {
        power.Kill(secondary);
        When(() => primary.Lineage is { Record.Base.IsNone: false, HasMarks: true }, TimeSpan.FromSeconds(20), _ =>
        {
            world.Engine.After(fault.Chance * TimeSpan.FromSeconds(2), () =>
            {
                if (!isOver && primary.IsRunning && primary.Lineage is not null)
                {
                    power.Kill(primary);
                    evidence.Rot(FaultKind.MapRots, primary, dice);
                    power.StartAgent(primary);
                }

                power.StartAgent(secondary);
            });
        });
        return Nothing;
    }

    /// <summary>Off and on, and a backup in between; later off again, and the backup is put back before it is on.</summary>
    private Action SetBack(Fault fault, Machine machine)
    {
        power.Off(machine);
        Backup? old = machine.BackUp();
        long attachesThen = machine.Attaches;
        world.Engine.After(TimeSpan.FromSeconds(fault.Chance), () => power.On(machine));
        return () =>
        {
            // What it was attached as since is what tells the copy from the newest; nobody claims to know more of a moment in between.
            bool hasMoved = old is not null && machine.IsUp && !evidence.IsOnlyCopy(machine) && machine.Attaches > attachesThen;
            if (hasMoved)
            {
                Replaced(fault, machine, () => machine.PutBack(old!))();
            }
        };
    }

    /// <summary>Takes a while: until the record counts on this machine no more.</summary>
    private Action Replaced(Fault fault, Machine machine, Action replace)
    {
        power.Off(machine);
        world.Engine.After(Handwork, () => When(() => !evidence.IsCountedOn(machine), TimeSpan.FromSeconds(20), isSo =>
        {
            if (isSo && !machine.IsUp)
            {
                replace();
                world.Forced.Remounted(machine);
                world.Trace.Say($"{machine.Node} has another disk: {fault.Kind}");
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

        When(() => world.Arbiter.Record!.Secondary != secondary.Node, fault.Lasts, isReplaced =>
        {
            world.Coverage.Count(isReplaced ? "case:a third node" : "case:no third node");
            power.On(secondary);
            world.Engine.After(fault.Lasts, () => world.Excluded.Remove(secondary.Node));
        });
        return Nothing;
    }

    private Action DeleteLate(Fault fault, Machine secondary)
    {
        TimeSpan patience = TimeSpan.FromSeconds(30);
        secondary.LastDelete = null;
        MoveAway(fault, secondary);
        When(() => secondary.LastDelete is not null && world.Excluded.Count == 0, patience, isDeleted =>
        {
            if (!isDeleted || world.Arbiter.Record is not { Secondary.Length: > 0 } moved || moved.Secondary == secondary.Node)
            {
                return;
            }

            MoveAway(fault, world.Machine(moved.Secondary));
            When(() => secondary.IsRunning && IsInSync(secondary), patience, isBack =>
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

    private bool IsInSync(Machine secondary) =>
        world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record && record.Secondary == secondary.Node;

    private static async Task RepeatAsync(SimAgent agent, DeleteRequest late)
    {
        try
        {
            await agent.HandleAsync(late, CancellationToken.None);
        }
        catch (RpcException)
        {
            // Refused, as it should be.
        }
    }
}
