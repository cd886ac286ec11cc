using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>The file accept-disk on a secondary, and a snapshot from the time after it.</summary>
internal sealed partial class Injector
{
    private static readonly TimeSpan AcceptStepTimeout = TimeSpan.FromSeconds(20);

    private Action AcceptAndRevert(Fault fault, Machine secondary)
    {
        power.Kill(secondary);
        When(() => !damage.IsReliedOn(secondary), AcceptStepTimeout, isOutdated =>
        {
            if (isOutdated && secondary is { IsRunning: false, State: { } state })
            {
                world.Trace.Log($"the user accepts the disk of {secondary.Node}");
                secondary.State = state.Accepted($"life of fault {fault.Number}");
                WhenInSync(secondary, () => true, () => RevertAfterOutage(fault, secondary));
            }

            power.StartAgent(secondary);
        });
        return Nothing;
    }

    private void RevertAfterOutage(Fault fault, Machine secondary)
    {
        Backup old = secondary.BackUp()!;
        world.Network.Break(secondary.Node, world.Arbiter.Record!.Primary);
        WhenInSync(secondary, () => !old.Lineage!.Record.Knows(world.Arbiter.Record!.Content), () =>
        {
            Machine primary = world.Machine(world.Arbiter.Record!.Primary);
            world.Trace.Log($"{primary.Node} fails, and {secondary.Node} is reverted");
            world.Coverage.Count("case:a copy that was once accepted is reverted");
            power.Kill(primary);
            world.Engine.After(fault.Lasts, () => power.StartAgent(primary));
            unmounted[secondary] = new(old.Medium, old.Lineage, old.State, false, false, old.DiskIdentity);
            Mount(secondary, evenIfReliedOn: true);
        });
    }

    /// <summary>The primary must be open too. If its files are damaged, no copy would be left.</summary>
    private bool AreBothOpen(Machine secondary) =>
        CanDetach(secondary) && IsNewCopyInSync(secondary) && CanDetach(world.Machine(world.Arbiter.Record!.Primary));

    private void WhenInSync(Machine secondary, Func<bool> isAlsoMet, Action what) =>
        When(() => AreBothOpen(secondary) && isAlsoMet(), AcceptStepTimeout, isMet =>
        {
            if (isMet)
            {
                what();
            }
        });
}
