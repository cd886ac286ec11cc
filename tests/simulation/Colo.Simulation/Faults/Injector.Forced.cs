using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Failovers for which the user accepts data loss.</summary>
internal sealed partial class Injector
{
    private Action ForceFailover(Fault fault, Machine primary, Machine secondary)
    {
        switch (fault.Kind)
        {
            case FaultKind.ForcedDuringResync:
                world.Network.Break(primary.Node, secondary.Node);
                return InjectDuring("resync", fault, i => i);
            case FaultKind.ForcedOverOldRecord:
                world.Arbiter.Restore(dice);
                Force(fault, primary);
                return Nothing;
            default:
                Action heal = Cut((primary.Node, secondary.Node), (secondary.Node, primary.Node));
                When(() => world.Arbiter.Record is { SecondaryState: not Contracts.SecondaryState.InSync }, TimeSpan.FromSeconds(20), _ =>
                    world.Engine.After(fault.Chance * TimeSpan.FromSeconds(3), () => Force(fault, primary)));
                return heal;
        }
    }

    /// <summary>Isolates the primary, sometimes from the arbiter too, and requests a forced failover.</summary>
    private void Force(Fault fault, Machine primary)
    {
        if (isOver || world.Arbiter.Stored is not { } record)
        {
            return;
        }

        bool readsRecord = dice.Chance(0.5);
        Action heal = Cut(
            [.. Nodes().Where(n => n != primary.Node && !(readsRecord && n == SimArbiter.Node))
                .SelectMany(n => new[] { (primary.Node, n), (n, primary.Node) })]);
        world.Engine.After(fault.Lasts, heal);
        world.Coverage.Count($"case:{fault.Kind}");
        RecoveryPoint? point = dice.Chance(0.7) ? RecoveryPoint.LatestWrite : null;
        world.Forced.Accept(record.Term, asksForLatest: point == RecoveryPoint.LatestWrite);
        world.Trace.Log(
            $"the user accepts the loss of what only {primary.Node} has, and asks for {point?.ToString() ?? "what the spec says"}");
        Ask(i => i with { Failover = new FailoverRequest(record.Term, point, SimWorld.Uid, AcceptDataLoss: true) });
    }
}
