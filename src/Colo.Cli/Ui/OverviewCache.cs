using System.Diagnostics;

namespace Colo.Cli.Ui;

/// <summary>Shares one reading among all pages. It reads only on demand, and rests longer the more a reading costs.</summary>
/// <param name="timeout">For each reading.</param>
internal sealed class OverviewCache(IUiSource source, TimeSpan timeout)
{
    private const int RestPerReadingTime = 4;

    private static readonly TimeSpan MaxRest = TimeSpan.FromSeconds(10);

    /// <summary>A reading is late if it takes this much more than twice as long as the one before.</summary>
    private static readonly TimeSpan Tolerance = TimeSpan.FromSeconds(2.5);

    private readonly Lock guard = new();
    private Task<Entry>? latest;
    private TimeSpan patience = MaxRest;

    private sealed record Entry(Overview Overview, long ReadAt, TimeSpan Rest);

    /// <summary>Fails as soon as the reading is late, so that the page stops claiming the former state.</summary>
    public async Task<Overview> GetPromptlyAsync(CancellationToken token)
    {
        try
        {
            return await GetAsync(token).WaitAsync(patience, token);
        }
        catch (TimeoutException)
        {
            throw new CommandException(ExitCode.TimedOut, source.TimeoutMessage);
        }
    }

    public async Task<Overview> GetAsync(CancellationToken token)
    {
        Task<Entry> shared;
        lock (guard)
        {
            bool isUsable = latest is { IsCompleted: false }
                || (latest is { IsCompletedSuccessfully: true, Result: var last } && Stopwatch.GetElapsedTime(last.ReadAt) < last.Rest);
            shared = latest = isUsable ? latest! : Task.Run(ReadAsync, CancellationToken.None);
        }

        (Overview overview, long readAt, TimeSpan rest) = await shared.WaitAsync(token);
        return overview with
        {
            AgeMilliseconds = Stopwatch.GetElapsedTime(readAt).TotalMilliseconds,
            ValidMilliseconds = (rest + patience).TotalMilliseconds,
        };
    }

    private async Task<Entry> ReadAsync()
    {
        using CancellationTokenSource limit = new(timeout);
        long start = Stopwatch.GetTimestamp();
        try
        {
            Overview overview = await source.ReadAsync(limit.Token);
            TimeSpan took = Stopwatch.GetElapsedTime(start);
            patience = new TimeSpan(Math.Min(MaxRest.Ticks, (2 * took).Ticks)) + Tolerance;
            return new(overview, Stopwatch.GetTimestamp(), new(Math.Min(MaxRest.Ticks, (took * RestPerReadingTime).Ticks)));
        }
        catch (OperationCanceledException)
        {
            throw new CommandException(ExitCode.TimedOut, source.TimeoutMessage);
        }
    }
}
