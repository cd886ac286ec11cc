namespace Colo.Replication;

/// <summary>Detects a failure that keeps returning, even with successes in between. Thread-safe.</summary>
/// <param name="limit">A streak that has lasted this long is persistent. A pause this long ends it.</param>
internal sealed class FailureStreak(TimeProvider time, TimeSpan limit)
{
    private readonly Lock guard = new();
    private long firstAt;
    private long? lastAt;

    public bool IsPersistent
    {
        get
        {
            lock (guard)
            {
                return IsRunning && time.GetElapsedTime(firstAt, lastAt!.Value) >= limit;
            }
        }
    }

    private bool IsRunning => lastAt is { } last && time.GetElapsedTime(last) < limit;

    public void Add()
    {
        lock (guard)
        {
            long now = time.GetTimestamp();
            (firstAt, lastAt) = (IsRunning ? firstAt : now, now);
        }
    }
}
