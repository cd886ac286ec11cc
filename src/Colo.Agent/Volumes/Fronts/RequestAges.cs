namespace Colo.Agent.Volumes;

/// <summary>Detects a stalled request without reading a clock. Counts pending requests by the poll interval in which they began.</summary>
internal sealed class RequestAges
{
    private readonly int[] pendingByAge = new int[2];
    private readonly Lock guard = new();
    private volatile int currentAge;
    private long? oldSince;

    /// <summary>Returns the argument for <see cref="End"/>.</summary>
    public int Begin()
    {
        int age = currentAge;
        Interlocked.Increment(ref pendingByAge[age]);
        return age;
    }

    public void End(int age) => Interlocked.Decrement(ref pendingByAge[age]);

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
