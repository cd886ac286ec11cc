namespace Colo.Replication;

/// <summary>
/// How fast a resync may go: to its rate, where one is set; and while the guest writes, each worker rests as long as it has worked, so that
/// the guest keeps at least half of disks and link.
/// </summary>
/// <param name="guestRequests">How many the guest has made so far.</param>
/// <param name="limit">Of the primary.</param>
/// <param name="time">The replica's.</param>
internal sealed class ResyncThrottle(Func<long> guestRequests, ResyncLimit limit, TimeProvider time)
{
    /// <summary>A chunk that took longer was held up by the guest itself, or by a slow disk: more rest would not help.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromMilliseconds(50);

    /// <summary>Task.Delay takes no more than 49 days. Somebody who sets a limit of bytes waits longer for a chunk.</summary>
    private static readonly TimeSpan LongestPauseForLimit = TimeSpan.FromDays(30);

    private readonly Lock counting = new();
    private long countedRate = limit.BytesPerSecond;
    private long countedSince = time.GetTimestamp();
    private long countedBytes;
    private long seen = guestRequests();

    /// <summary>Rests after each chunk, until the limit changes.</summary>
    /// <param name="bytes">Sent since the last call. Zeroes do not count.</param>
    /// <param name="worked">How long the chunk took.</param>
    /// <param name="stopped">Ends the rest.</param>
    public async ValueTask PauseAsync(long bytes, TimeSpan worked, CancellationToken stopped)
    {
        // Read before the limit is: a change in between ends the rest at once.
        Task changed = limit.Changed;
        TimeSpan pause = PauseAfter(bytes, worked);
        if (pause > TimeSpan.Zero)
        {
            using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(stopped);
            await Task.WhenAny(Task.Delay(pause, time, end.Token), changed);
            await end.CancelAsync();
        }
    }

    /// <summary>How long the worker that has just copied so many bytes does nothing.</summary>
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
                // What was sent under another limit neither slows this one down nor speeds it up.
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

/// <summary>The most that the resyncs of a primary send in a second. A change applies at once, also to a resync that runs.</summary>
/// <param name="bytesPerSecond">0: no limit.</param>
internal sealed class ResyncLimit(long bytesPerSecond)
{
    private long current = bytesPerSecond;
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>0: no limit.</summary>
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

    /// <summary>Ends with the next change.</summary>
    public Task Changed => Volatile.Read(ref changed).Task;
}
