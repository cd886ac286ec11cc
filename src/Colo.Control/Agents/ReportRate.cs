namespace Colo.Control;

/// <summary>A thread-safe token bucket for one agent. An honest agent that is read slowly skips intermediate states.</summary>
internal sealed class ReportRate(TimeProvider time)
{
    /// <summary>About 4,000 statuses. An agent sends up to four per second for a busy volume.</summary>
    public const long BytesPerSecond = 4 << 20;

    /// <summary>A new connection lists all volumes three times.</summary>
    public const long BurstBytes = 3 * ReportLimits.MaxBytesPerAgent;

    private readonly Lock guard = new();
    private double available = BurstBytes;
    private long countedAt = time.GetTimestamp();

    /// <summary>Counts a message, and returns the pause before the next one may be read.</summary>
    public TimeSpan Count(int bytes, int statuses)
    {
        lock (guard)
        {
            long now = time.GetTimestamp();
            available = Math.Min(BurstBytes, available + (time.GetElapsedTime(countedAt, now).TotalSeconds * BytesPerSecond));
            available -= bytes + ((long)statuses * ReportLimits.StatusOverheadBytes);
            countedAt = now;
            return TimeSpan.FromSeconds(Math.Max(0, -available) / BytesPerSecond);
        }
    }
}
