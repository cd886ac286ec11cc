namespace Colo.Operator.Cluster;

/// <summary>Measures for how long heartbeats have arrived without a gap. Thread-safe.</summary>
internal sealed class UnbrokenHeartbeats(TimeProvider time)
{
    /// <summary>Each agent renews its Lease every second.</summary>
    private static readonly TimeSpan LongestGap = TimeSpan.FromSeconds(3);

    private readonly Lock guard = new();
    private (long First, long Last)? run;

    public TimeSpan Duration
    {
        get
        {
            lock (guard)
            {
                return Current() is { } current ? time.GetElapsedTime(current.First, current.Last) : TimeSpan.Zero;
            }
        }
    }

    public void Add()
    {
        lock (guard)
        {
            long now = time.GetTimestamp();
            run = (Current()?.First ?? now, now);
        }
    }

    private (long First, long Last)? Current() => run is { } last && time.GetElapsedTime(last.Last) <= LongestGap ? last : null;
}
