using Colo.Blocks;

namespace Colo.Interleaving.Tests;

public sealed class RangeLockTests
{
    [Fact]
    public void Overlapping_ranges_are_never_held_together_and_every_waiter_gets_its_turn()
    {
        BlockRange[] ranges = [new(0, 8), new(4, 8), new(8, 8)];
        Interleavings.Explore(maxPreemptions: 2, () =>
        {
            RangeLock ranged = new();
            List<BlockRange> held = [];
            return [.. ranges.Select(range => new Func<Task>(() => TakeTwiceAsync(range)))];

            async Task TakeTwiceAsync(BlockRange range)
            {
                for (int time = 0; time < 2; time++)
                {
                    using RangeLock.Held taken = await ranged.AcquireAsync(range);
                    held.Any(other => other.Overlaps(range)).ShouldBeFalse("two overlapping ranges were held together");
                    held.Add(range);
                    Interleavings.Point();
                    held.Remove(range);
                }
            }
        }).ShouldBeGreaterThan(100);
    }
}
