namespace Colo.Fronts;

/// <summary>Detects a stalled request without reading a clock. Counts pending requests by the poll interval in which they began.</summary>
internal sealed class RequestAges
{
    private readonly int[] pendingByAge = new int[2];
    private readonly Lock guard = new();
    private volatile int currentAge;
    private long? oldSince;
    private TaskCompletionSource? sleeper;

    /// <summary>Returns the argument for <see cref="End"/>.</summary>
    public int Begin()
    {
        int age = currentAge;
        Interlocked.Increment(ref pendingByAge[age]);
        Wake();
        return age;
    }

    public void End(int age) => Interlocked.Decrement(ref pendingByAge[age]);

    /// <summary>Completes at the next request or <see cref="Wake"/>, or at once if a request is pending. For one caller.</summary>
    public Task WaitForRequestAsync()
    {
        TaskCompletionSource next = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Interlocked.Exchange(ref sleeper, next);
        return Volatile.Read(ref pendingByAge[0]) + Volatile.Read(ref pendingByAge[1]) > 0 ? Task.CompletedTask : next.Task;
    }

    public void Wake()
    {
        if (Volatile.Read(ref sleeper) is not null)
        {
            Interlocked.Exchange(ref sleeper, null)?.SetResult();
        }
    }

    /// <summary>True if a request has been pending since before the previous call.</summary>
    public bool HasOldRequest()
    {
        lock (guard)
        {
            int older = 1 - currentAge;
            if (Volatile.Read(ref pendingByAge[older]) > 0)
            {
                return true;
            }

            (currentAge, oldSince) = (older, null);
            return false;
        }
    }

    /// <summary>A request has been pending for at least this long. Counts from the first call that has found it.</summary>
    public TimeSpan StalledFor(TimeProvider time)
    {
        lock (guard)
        {
            return HasOldRequest() ? time.GetElapsedTime(oldSince ??= time.GetTimestamp()) : TimeSpan.Zero;
        }
    }
}
