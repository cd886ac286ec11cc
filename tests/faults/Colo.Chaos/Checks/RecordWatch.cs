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
        ObservedStatus? last = null;
        while (!stop.IsCancellationRequested)
        {
            if (await testbed.ReadRecordAsync() is { } now)
            {
                bool wentBack = last is not null && now.Term < last.Term;
                bool changedWithin = last?.Primary is not null && now.Term == last.Term && now.Primary != last.Primary;
                if (wentBack || changedWithin)
                {
                    Fault ??= string.Create(CultureInfo.InvariantCulture, $"the record went from {last} to {now}");
                }

                Switchovers += now.Switchover is not null && now.Switchover != last?.Switchover ? 1 : 0;
                last = now;
            }

            await Task.Delay(Interval);
        }
    }
}
