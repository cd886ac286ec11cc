namespace Colo.Agent.Cluster;

/// <summary>
/// Limits how often the fronts of a node read their records. Each front that waits reads twice a second, so a hundred of them would delay
/// their own failovers. Fronts that have waited for long queue separately, so that they delay no other volume's failover.
/// </summary>
internal sealed class FrontReads(TimeProvider time)
{
    /// <summary>A failover has usually ended by then.</summary>
    internal static readonly TimeSpan LongWait = TimeSpan.FromSeconds(30);

    /// <summary>A front that has not read for this long no longer waits.</summary>
    private static readonly TimeSpan Rest = TimeSpan.FromSeconds(5);

    private readonly Pace recent = new(TimeSpan.FromMilliseconds(20), time);
    private readonly Pace old = new(TimeSpan.FromMilliseconds(100), time);

    /// <summary>Returns what one front awaits before each read.</summary>
    public Func<CancellationToken, Task> NewReader()
    {
        long waitsSince = time.GetTimestamp(), readAt = waitsSince;
        return async token =>
        {
            waitsSince = time.GetElapsedTime(readAt) < Rest ? waitsSince : time.GetTimestamp();
            await (time.GetElapsedTime(waitsSince) < LongWait ? recent : old).WaitAsync(token);
            readAt = time.GetTimestamp();
        };
    }
}
