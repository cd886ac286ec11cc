using Colo.Contracts;

namespace Colo.Agent.Cluster;

/// <summary>
/// Limits how often the fronts of a node read their records. Each front that waits reads twice a second, so a hundred of them would delay
/// their own failovers. Fronts that have waited for long join the queue one at a time, so that they delay no other volume's failover.
/// </summary>
internal sealed class FrontReads(TimeProvider time)
{
    /// <summary>A failover has usually ended by then.</summary>
    internal static readonly TimeSpan LongWait = TimeSpan.FromSeconds(30);

    /// <summary>A front that has not read for this long no longer waits.</summary>
    private static readonly TimeSpan Rest = TimeSpan.FromSeconds(5);

    private readonly Pace pace = new(TimeSpan.FromMilliseconds(20), time);
    private readonly SemaphoreSlim longWaiters = new(1);

    /// <summary>Returns what one front awaits before each read.</summary>
    public Func<CancellationToken, Task> NewReader()
    {
        long waitsSince = time.GetTimestamp(), readAt = waitsSince;
        return async token =>
        {
            waitsSince = time.GetElapsedTime(readAt) < Rest ? waitsSince : time.GetTimestamp();
            await (time.GetElapsedTime(waitsSince) < LongWait ? pace.WaitAsync(token) : WaitAloneAsync(token));
            readAt = time.GetTimestamp();
        };
    }

    private async Task WaitAloneAsync(CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(longWaiters, token);
        await pace.WaitAsync(token);
    }
}
