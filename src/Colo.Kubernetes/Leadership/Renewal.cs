namespace Colo.Kubernetes;

/// <summary>A renewal of a Lease, as this process saw it.</summary>
/// <param name="RenewTime">By the holder's clock.</param>
/// <param name="SeenAt">A timestamp of this process.</param>
public readonly record struct Renewal(DateTime? RenewTime, long SeenAt)
{
    /// <summary>
    /// How much later this renewal was seen than the former one let expect. A dead holder's last renewal can arrive after an outage of the
    /// API server, and must not count as a sign of life at that time. This compares durations only, so the two clocks may differ.
    /// </summary>
    public TimeSpan DelayAfter(Renewal former, TimeProvider time)
    {
        TimeSpan seenApart = time.GetElapsedTime(former.SeenAt, SeenAt);
        return RenewTime - former.RenewTime is { Ticks: > 0 } writtenApart && writtenApart < seenApart
            ? seenApart - writtenApart
            : TimeSpan.Zero;
    }
}
