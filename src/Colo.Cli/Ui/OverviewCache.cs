using System.Diagnostics;
using Colo.Contracts;

namespace Colo.Cli.Ui;

/// <summary>Shares one reading among all pages. It reads only on demand, and rests longer the more a reading costs.</summary>
internal sealed class OverviewCache(IUiSource source) : IDisposable
{
    private const int RestPerReadingTime = 4;

    private static readonly TimeSpan MaxRest = TimeSpan.FromSeconds(10);

    private readonly SemaphoreSlim turn = new(1, 1);
    private Overview? latest;
    private TimeSpan rest;
    private long readAt;

    public async Task<Overview> GetAsync(CancellationToken token)
    {
        using SemaphoreHold held = await SemaphoreHold.TakeAsync(turn, token);
        if (latest is null || Stopwatch.GetElapsedTime(readAt) >= rest)
        {
            long start = Stopwatch.GetTimestamp();
            latest = await source.ReadAsync(token);
            readAt = Stopwatch.GetTimestamp();
            rest = new(Math.Min(MaxRest.Ticks, (Stopwatch.GetElapsedTime(start) * RestPerReadingTime).Ticks));
        }

        return latest with { AgeMilliseconds = Stopwatch.GetElapsedTime(readAt).TotalMilliseconds };
    }

    public void Dispose() => turn.Dispose();
}
