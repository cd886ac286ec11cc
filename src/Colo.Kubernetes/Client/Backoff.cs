namespace Colo.Kubernetes;

/// <summary>Exponential backoff with jitter, so that clients that failed together do not retry together.</summary>
internal sealed class Backoff(TimeSpan min, TimeSpan max)
{
    private int failures;

    public TimeSpan Next(TimeSpan? atLeast = null)
    {
        double whole = Math.Min(max.TotalMilliseconds, min.TotalMilliseconds * Math.Pow(2, Math.Min(failures, 30)));
        failures++;
        TimeSpan delay = TimeSpan.FromMilliseconds(whole * (0.5 + (Random.Shared.NextDouble() / 2)));
        return atLeast is { } minimum && minimum > delay ? TimeSpan.FromTicks(Math.Min(minimum.Ticks, max.Ticks)) : delay;
    }

    public void Reset() => failures = 0;
}
