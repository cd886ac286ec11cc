using Colo.Simulation.Control;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>The faults that only <see cref="SingleLoss"/> draws.</summary>
internal sealed partial class Injector
{
    /// <summary>The only current copy cannot get lost writes back.</summary>
    private bool IsUnrecoverable(Fault fault, Machine machine) =>
        world.Profile.HasSingleLoss && SingleLoss.Losses.Contains(fault.Kind) && damage.IsOnlyCopy(machine);

    private Action? BeginCacheFault(Fault fault, Machine machine, Medium medium)
    {
        switch (fault.Kind)
        {
            case FaultKind.CacheDiscarded when machine.Agent!.Volume is { Primary: not null } or { Secondary: not null }:
                machine.OpenDisk!.LoseCache();
                return Nothing;
            case FaultKind.CacheDiscardedAtKill:
                power.Kill(machine);
                medium.InterruptFailingFlush();
                return () => power.StartAgent(machine);
            case FaultKind.KilledInFlush:
                power.Kill(machine);
                medium.HasInterruptedFlush = true;
                return () => power.StartAgent(machine);
            case FaultKind.Rebooted:
                Stop(machine, () => PowerOffIfFlushed(machine, fault.Lasts));
                return Nothing;
            default:
                return null;
        }
    }

    private Action MakeUnusable(Machine machine)
    {
        machine.Disk.LineageFails = true;
        if (dice.Chance(0.6))
        {
            power.Kill(machine);
            power.StartAgent(machine);
        }

        return () => machine.Disk.LineageFails = false;
    }

    private Action CutOffBoth(Machine primary, Machine secondary)
    {
        world.Guests.Single(g => g.Node == primary.Node).WriteBurst();
        Later(TimeSpan.FromMilliseconds(50), () =>
        {
            Later(StepTime * 10, CutFromControlPlane(secondary));
            Later(StepTime * 13, CutFromControlPlane(primary));
            power.Kill(secondary);
            secondary.Remount(dice);
            power.StartAgent(secondary);
        });
        return Nothing;

        Action CutFromControlPlane(Machine machine) => Cut((machine.Node, SimArbiter.Node), (machine.Node, SimOperator.Node));
    }

    /// <summary>A reboot before the close has ended would count as a second loss.</summary>
    private void PowerOffIfFlushed(Machine machine, TimeSpan lasts)
    {
        if (machine is { IsUp: true, State: { Clean: true } or { IsFlushed: true } })
        {
            power.Off(machine);
            Later(lasts, () => power.On(machine));
        }
    }

    /// <summary>If both agents die in a flush, nothing shows which flush has failed. So the other agent dies between its flushes.</summary>
    private void AvoidTwoInterruptedFlushes()
    {
        if (schedule.FirstOrDefault(f => f.Kind == FaultKind.CacheDiscardedAtKill) is { } loss)
        {
            world.Machines.ToList().ForEach(machine => machine.NeverDiesInFlush = machine.Node != loss.Node);
        }
    }

    private Action InterruptRejoin(Machine primary, Machine secondary, TimeSpan timeout)
    {
        Replication.GenerationId before = secondary.Lineage!.Record.Current;
        power.Kill(primary);
        primary.Remount(dice);
        power.StartAgent(primary);
        When(() => secondary.Lineage.Record.Current != before, timeout, _ => Interrupt(), pauseMilliseconds: 0.05);
        return Nothing;

        void Interrupt()
        {
            power.Kill(primary);
            world.Arbiter.Lose();
            power.StartAgent(primary);
        }
    }
}
