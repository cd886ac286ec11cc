using System.Globalization;
using Colo.Chaos.World;

namespace Colo.Chaos.Checks;

/// <summary>Polls the record and checks that terms never decrease and that each term has one primary.</summary>
internal sealed class RecordWatch : IAsyncDisposable
{
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(200);

    private readonly Testbed testbed;
    private readonly CancellationTokenSource stop = new();
    private readonly Task watching;

    public RecordWatch(Testbed testbed)
    {
        this.testbed = testbed;
        watching = Task.Run(WatchAsync);
    }

    /// <summary>The most recently read record.</summary>
    public ObservedStatus? Last { get; private set; }

    public string? Fault { get; private set; }

    /// <summary>Number of completed switchovers that the polling saw.</summary>
    public int Switchovers { get; private set; }

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        await watching;
        stop.Dispose();
    }

    private async Task WatchAsync()
    {
        while (!stop.IsCancellationRequested)
        {
            if (await testbed.ReadRecordAsync() is { } now)
            {
                bool wentBack = Last is not null && now.Term < Last.Term;
                bool changedWithin = Last?.Primary is not null && now.Term == Last.Term && now.Primary != Last.Primary;
                if (wentBack || changedWithin)
                {
                    Fault ??= string.Create(CultureInfo.InvariantCulture, $"the record went from {Last} to {now}");
                }

                Switchovers += now.Switchover is not null && now.Switchover != Last?.Switchover ? 1 : 0;
                Last = now;
            }

            await Task.Delay(Interval);
        }
    }
}
