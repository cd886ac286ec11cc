using Colo.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariant 20: after the faults, a volume with spec.replicas 1 has one copy, which keeps no dirty map.</summary>
internal static class SingleCopyChecks
{
    public static async Task SettleAsync(SimWorld world, SimProcess watcher, TimeSpan within)
    {
        TimeSpan limit = world.Engine.Elapsed + within;
        while (Obstacle(world) is { } obstacle)
        {
            if (world.Engine.Elapsed > limit)
            {
                world.Violated(new("20 a single copy is alone and untracked", $"{obstacle}: {world.Arbiter.Record}"));
                return;
            }

            await watcher.Time.DelayAsync(TimeSpan.FromMilliseconds(250));
        }

        world.Coverage.Count("check:20 single copy");
    }

    private static string? Obstacle(SimWorld world) => world.Machines.Where(m => m.State is not null).ToArray() switch
    {
        _ when world.Operator!.Situation != VolumeState.SingleCopy => $"the volume is {world.Operator.Situation}",
        [{ Lineage.Record.Base.IsNone: true }] => null,
        [var only] => $"{only.Node} keeps a dirty map",
        var copies => $"there are {copies.Length} copies",
    };
}
