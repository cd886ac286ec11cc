namespace Colo.Contracts;

/// <summary>Allows a burst of events, and after that one in each interval. Not thread-safe.</summary>
internal sealed class TokenBucket(int burst, TimeSpan interval, TimeProvider time)
{
    private double taken;
    private long takenAt = time.GetTimestamp();

    public bool TryTake()
    {
        (taken, takenAt) = (Math.Max(0, taken - (time.GetElapsedTime(takenAt) / interval)), time.GetTimestamp());
        bool hasToken = taken + 1 <= burst;
        taken += hasToken ? 1 : 0;
        return hasToken;
    }
}
