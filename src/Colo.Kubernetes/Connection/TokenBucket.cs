namespace Colo.Kubernetes;

/// <summary>Allows a burst of events, and after that one in each interval. Not thread-safe.</summary>
public sealed class TokenBucket(int burst, TimeSpan interval, TimeProvider time)
{
    private double taken;
    private long takenAt = time.GetTimestamp();

    /// <summary>The tokens that have not been refilled yet.</summary>
    public double Taken => Math.Max(0, taken - (time.GetElapsedTime(takenAt) / interval));

    public bool TryTake()
    {
        (taken, takenAt) = (Taken, time.GetTimestamp());
        bool hasToken = taken + 1 <= burst;
        taken += hasToken ? 1 : 0;
        return hasToken;
    }
}
