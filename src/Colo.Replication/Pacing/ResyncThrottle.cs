namespace Colo.Replication;

/// <summary>
/// Keeps a resync, verify, merge or backup within its rate limit. While guests use the pool, each worker also pauses as long as it has
/// worked. They so keep at least half of the disks and the link.
/// </summary>
/// <param name="guestRequests">Returns the number of guest requests so far.</param>
internal sealed class ResyncThrottle(Func<long> guestRequests, ResyncLimit limit, TimeProvider time)
{
    /// <summary>A chunk that took longer was delayed by the guest or a slow disk. A longer pause would not help.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromMilliseconds(50);

    /// <summary>Task.Delay accepts at most 49 days. A limit of a few bytes per second would exceed that.</summary>
    private static readonly TimeSpan LongestPauseForLimit = TimeSpan.FromDays(30);

    private readonly Lock counting = new();
    private long countedRate = limit.BytesPerSecond;
    private long countedSince = time.GetTimestamp();
    private long countedBytes;
    private long seen = guestRequests();

    /// <summary>Pauses after a chunk. A change of the limit ends the pause.</summary>
    /// <param name="bytes">Bytes sent since the last call, without zeroes.</param>
    /// <param name="worked">How long the chunk took.</param>
    public async ValueTask PauseAsync(long bytes, TimeSpan worked, CancellationToken stopped)
    {
        // Read this before the limit, so that a change in between ends the pause at once.
        Task changed = limit.Changed;
        TimeSpan pause = PauseAfter(bytes, worked);
        if (pause > TimeSpan.Zero)
        {
            using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(stopped);
            await Task.WhenAny(Task.Delay(pause, time, end.Token), changed);
            await end.CancelAsync();
        }
    }

    /// <param name="began">The timestamp of the request's start.</param>
    public async ValueTask<T> YieldAfterAsync<T>(ValueTask<T> request, long began, CancellationToken stopped)
    {
        T result = await request;
        await PauseAsync(bytes: 0, time.GetElapsedTime(began), stopped);
        return result;
    }

    internal TimeSpan PauseAfter(long bytes, TimeSpan worked)
    {
        TimeSpan forGuest = PauseForGuest(worked);
        TimeSpan forLimit = PauseForLimit(bytes);
        return forLimit > forGuest ? forLimit : forGuest;
    }

    private TimeSpan PauseForLimit(long bytes)
    {
        lock (counting)
        {
            long rate = limit.BytesPerSecond;
            if (rate != countedRate)
            {
                // Bytes sent under a previous limit do not count toward the new one.
                (countedRate, countedSince, countedBytes) = (rate, time.GetTimestamp(), 0);
            }

            countedBytes += bytes;
            if (rate == 0)
            {
                return TimeSpan.Zero;
            }

            TimeSpan pause = TimeSpan.FromSeconds((double)countedBytes / rate) - time.GetElapsedTime(countedSince);
            return pause < LongestPauseForLimit ? pause : LongestPauseForLimit;
        }
    }

    private TimeSpan PauseForGuest(TimeSpan worked)
    {
        long requests = guestRequests();
        return Interlocked.Exchange(ref seen, requests) == requests ? TimeSpan.Zero
            : worked < LongestPause ? worked : LongestPause;
    }
}

internal sealed class ResyncLimit(long bytesPerSecond)
{
    private long current = bytesPerSecond;
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>0 means no limit.</summary>
    public long BytesPerSecond
    {
        get => Interlocked.Read(ref current);
        set
        {
            if (Interlocked.Exchange(ref current, value) != value)
            {
                Interlocked.Exchange(ref changed, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
            }
        }
    }

    public Task Changed => Volatile.Read(ref changed).Task;
}
