using Colo.Contracts;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>A lazy unmount. The machine keeps the pool's files until its agent closes them. It then has the directory below.</summary>
internal sealed partial class Injector
{
    /// <summary>By machine: its number of attaches when the agent closed the detached files. Null while they are open.</summary>
    private readonly Dictionary<Machine, long?> detached = [];

    private bool CanDetach(Machine machine) =>
        machine is { IsRunning: true, Agent.Volume: { Primary: not null } or { Secondary: not null } }
        && !unmounted.ContainsKey(machine) && !detached.ContainsKey(machine);

    /// <summary>Copies the replica, and detaches the pool when a resync has made that copy an older generation.</summary>
    private Action DetachOverOlderCopy(Fault fault, Machine machine, Machine peer)
    {
        Backup old = machine.BackUp()!;
        string identity = $"disk of fault {fault.Number}";
        Pool below = new(old.Medium, old.Lineage, old.State with { DiskIdentity = identity }, false, false, identity);
        world.Network.Break(machine.Node, peer.Node);
        When(IsOlder, TimeSpan.FromSeconds(20), isMet =>
        {
            if (isMet && CanDetach(machine))
            {
                Detach(fault, machine, below);
            }
        });
        return Nothing;

        bool IsOlder() =>
            world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record && !old.Lineage!.Record.Knows(record.Content);
    }

    private void Detach(Fault fault, Machine machine, Pool below)
    {
        string over = below.State is null ? "an empty directory" : "an older copy";
        world.Trace.Log($"the pool of {machine.Node} is detached over {over}");
        world.Coverage.Count($"case:the pool of a {machine.State!.Spec.Role} is detached over {over}");
        (detached[machine], machine.Uncovered, machine.FilesClosed) = (null, below, () => Uncover(machine));
        world.Engine.After(fault.Lasts, () => When(
            () => detached.GetValueOrDefault(machine) is null || !damage.IsReliedOn(machine), TimeSpan.FromSeconds(20),
            _ => Reattach(machine)));
    }

    private void Uncover(Machine machine)
    {
        Pool below = machine.Uncovered!;
        (machine.Uncovered, machine.FilesClosed) = (null, null);
        if (unmounted.ContainsKey(machine))
        {
            // Another fault has unmounted the pool meanwhile, and will mount it again.
            detached.Remove(machine);
            return;
        }

        world.Trace.Log($"{machine.Node} has closed the files of its detached pool");
        world.Coverage.Count("case:the files of a detached pool are closed");
        (detached[machine], unmounted[machine]) = (machine.Attaches, machine.Unmount());
        machine.Mount(below);
        world.Forced.Remounted(machine);
    }

    private void Reattach(Machine machine)
    {
        if (!detached.Remove(machine, out long? attaches))
        {
            return;
        }

        world.Trace.Log($"the detached pool of {machine.Node} returns");
        if (attaches is null)
        {
            (machine.Uncovered, machine.FilesClosed) = (null, null);
            world.Coverage.Count("case:a detached pool returns while its files are open");
        }
        else
        {
            // The record cannot rely on a copy below that was never attached.
            Mount(machine, evenIfReliedOn: attaches == machine.Attaches);
        }
    }
}
