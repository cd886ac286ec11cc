using Colo.Blocks;
using Colo.Replication;

namespace Colo.Interleaving.Tests;

public sealed class ActivityLogTests
{
    /// <summary>A crash may come at any time; afterwards only the extents of the stored log are compared.</summary>
    [Fact]
    public void An_extent_that_may_differ_after_a_crash_is_in_the_stored_log() =>
        Interleavings.Explore(maxPreemptions: 4, () =>
        {
            Disk disk = new();
            ActivityLog log = new(disk, ActivityLog.MinExtentBytes);
            BlockRange range = new(0, 4096);
            return [WriteTwiceAsync, CoolAsync];

            async Task WriteTwiceAsync()
            {
                for (int time = 0; time < 2; time++)
                {
                    disk.InFlight++;
                    while (!log.TryTouch(range))
                    {
                        disk.InFlight--;
                        await log.ActivateAsync(range);
                        disk.InFlight++;
                    }

                    disk.Write();
                    disk.InFlight--;
                    Interleavings.Point();
                }
            }

            // An extent leaves the log in the second pass after its last write.
            async Task CoolAsync()
            {
                for (int time = 0; time < 3; time++)
                {
                    await log.CoolAsync(disk);
                }
            }
        }).ShouldBeGreaterThan(100);

    /// <summary>A disk of one extent, with its log and its two copies.</summary>
    private sealed class Disk : ILineageStore, IActivityOwner
    {
        private IReadOnlyList<int> stored = [];
        private int written;
        private int flushed;

        public int InFlight { get; set; }

        public void Write()
        {
            written++;
            Check();
            Interleavings.Point();
            Check();
        }

        public async ValueTask<IReadOnlyCollection<int>> SettleAsync(IReadOnlyCollection<int> extents)
        {
            Interleavings.Point();
            if (InFlight > 0)
            {
                return [];
            }

            // Both copies are flushed, which covers the writes from before it began.
            int covered = written;
            await Task.Yield();
            flushed = covered;
            return extents;
        }

        public ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
        {
            Interleavings.Point();
            stored = [.. extents];
            Check();
            return ValueTask.CompletedTask;
        }

        public ValueTask<IReadOnlyList<int>> ReadActivityAsync() => new(stored);

        public ValueTask<LineageRecord> ReadAsync() => throw new NotSupportedException();

        public ValueTask WriteAsync(LineageRecord record) => throw new NotSupportedException();

        public ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination) => throw new NotSupportedException();

        public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source) => throw new NotSupportedException();

        public ValueTask SyncMapAsync() => throw new NotSupportedException();

        private void Check()
        {
            if (written > flushed)
            {
                stored.ShouldContain(0, "the extent was written to and is not in the log");
            }
        }
    }
}
