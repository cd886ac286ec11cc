using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Faults that show their effect late: a delayed record update, and a failed writeback.</summary>
internal sealed partial class Injector
{
    private readonly Dice updateDice = world.NewDice("late update");
    private readonly Dice writebackDice = world.NewDice("writeback");

    /// <summary>Causes a resync and delays one of its record updates. The primary's agent restarts before the update arrives.</summary>
    private Action DelayUpdate(Fault fault, Machine primary)
    {
        SecondaryState wanted =
            updateDice.Pick([SecondaryState.InSync, SecondaryState.InSync, SecondaryState.Stale, SecondaryState.Syncing]);
        world.Arbiter.DelayOfUpdate = (node, expected, next) =>
        {
            if (isOver || node != primary.Node
                || next.Secondaries.Except(expected.Secondaries).FirstOrDefault(copy => copy.State == wanted)?.Node is not { } peer)
            {
                return TimeSpan.Zero;
            }

            world.Arbiter.DelayOfUpdate = null;
            world.Engine.Soon(() =>
            {
                world.Coverage.Count($"case:a late update to {wanted}");
                power.Kill(primary);
                power.StartAgent(primary);
                if (updateDice.Chance(0.7))
                {
                    world.Engine.After(fault.Lasts, Cut((node, peer), (peer, node)));
                }
            });
            return updateDice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(6));
        };
        world.Network.Break(primary.Node, world.PeerOf(primary).Node);
        return Nothing;
    }

    /// <summary>
    /// The guest writes, and the primary's disk loses these writes. The guest then pauses until a flush has failed, because no program can
    /// notice the loss earlier.
    /// </summary>
    private Action FailWriteback(Fault fault, Machine primary)
    {
        Guest guest = world.Guests.Single(g => g.Node == primary.Node);
        guest.IsPaused = true;
        guest.WriteBurst();
        world.Engine.After(TimeSpan.FromMilliseconds(200), () =>
        {
            if (isOver || !guest.IsIdle || !IsProtected(primary) || primary.OpenDisk is not { } disk)
            {
                guest.IsPaused = false;
                return;
            }

            // Without a secondary in sync the writes would be lost, whatever the product does.
            disk.FailWriteback(() => world.Arbiter.Record is { SecondaryState: SecondaryState.InSync });
            world.Trace.Log($"a writeback fails on {primary.Node}");
            if (writebackDice.Chance(0.5))
            {
                Ask(i => i with { Verify = $"verify {fault.Number}" });
            }

            When(() => disk.HasFailedFlush || !IsProtected(primary), TimeSpan.FromSeconds(25), _ =>
            {
                guest.IsPaused = false;
                if (!disk.HasFailedFlush)
                {
                    disk.CancelFailedWriteback();
                    return;
                }

                world.Coverage.Count("case:the guest reads after a failed writeback");
                guest.ReadBack();
                if (writebackDice.Chance(0.5))
                {
                    // This delays the failover.
                    world.Engine.After(fault.Lasts, Cut((SimOperator.Node, SimArbiter.Node)));
                }

                world.Engine.After(fault.Lasts, () => RestartAfterFailedFlush(primary));
            });
        });
        return Nothing;
    }

    private bool IsProtected(Machine primary) =>
        primary.IsRunning
        && IsInSync(world.PeerOf(primary))
        && primary.Agent!.Volume.Primary?.Replica.ServeState == ServeState.Replicating
        && FailoverPhases.Of(world).All(phase => phase == "checkpoint");
}
