using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>Sends a fixed number of writes, zeroes and flushes from three workers, and records them in the run's history.</summary>
public sealed class RecordedLoad(RecordedRun run, int seed)
{
    private const int Writers = 3;
    private const int LargestSectors = 72;
    private const int DirectSectors = (128 << 10) / CrashImage.SectorBytes;

    private long before;

    /// <summary>Returns when each worker has made <paramref name="changes"/> changes in its own sectors, or a request fails.</summary>
    public Task WriteAsync(NbdClientDevice guest, int round, int changes, long firstSector = 0, long? sectors = null)
    {
        before = run.History.Changes;
        long share = (sectors ?? run.History.Sectors) / Writers;
        return Task.WhenAll(Enumerable.Range(0, Writers).Select(writer => Task.Run(
            () =>
                WriteAsync(guest, new Random((seed * 31) + (round * Writers) + writer), firstSector + (writer * share), share, changes))));
    }

    /// <summary>Waits until each worker has made about this many changes.</summary>
    public Task WhenUnderWayAsync(int changes) =>
        Eventually.TrueAsync(() => run.History.Changes > before + (Writers * changes), "the guest is under way");

    private async Task WriteAsync(NbdClientDevice guest, Random random, long from, long share, int changes)
    {
        for (int i = 0; i < changes; i++)
        {
            int count = 1 + random.Next(random.Next(1, LargestSectors));
            long first = from + random.NextInt64(share - count);
            if (run.HasLargeWrites && i % 16 == 8)
            {
                // Rounds up to an aligned range inside the worker's share.
                long start = from + random.NextInt64(share - (2 * DirectSectors));
                (first, count) = (((start / DirectSectors) + 1) * DirectSectors, DirectSectors);
            }

            GuestChange change = run.History.Begin(first, count, zeroes: random.Next(8) == 0, forceUnitAccess: random.Next(10) == 0);
            RequestFlags flags = change.ForceUnitAccess ? RequestFlags.ForceUnitAccess : RequestFlags.None;
            BlockStatus status = change.Zeroes
                ? await guest.WriteZeroesAsync(new(first * CrashImage.SectorBytes, (long)count * CrashImage.SectorBytes), flags)
                : await guest.WriteAsync(first * CrashImage.SectorBytes, DurabilityHistory.Payload(change), flags);
            if (status != BlockStatus.Ok)
            {
                return;
            }

            change.Acknowledged = DurabilityHistory.Now;
            if (random.Next(6) == 0)
            {
                long asked = DurabilityHistory.Now;
                if (await guest.FlushAsync() != BlockStatus.Ok)
                {
                    return;
                }

                run.History.Flushed(asked);
            }
        }
    }
}
