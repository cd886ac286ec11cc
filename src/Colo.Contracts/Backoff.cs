namespace Colo.Contracts;

/// <summary>The pauses between attempts. Each is longer than the former one by <paramref name="Factor"/>, up to a limit.</summary>
public readonly record struct Backoff(TimeSpan First, TimeSpan Longest, double Factor = 2)
{
    /// <summary>The pause that follows <paramref name="former"/>. Zero is followed by the first one.</summary>
    public TimeSpan After(TimeSpan former) => Limited(Math.Max(First.Ticks, former.Ticks * Factor));

    /// <param name="failures">The failures in a row, from 1.</param>
    public TimeSpan AfterFailures(int failures) => Limited(First.Ticks * Math.Pow(Factor, Math.Min(failures - 1, 64)));

    /// <summary>A random half to all of the pause, so that clients that failed together do not retry together.</summary>
    /// <param name="atLeast">The pause that the server asks for.</param>
    public TimeSpan WithJitter(int failures, TimeSpan? atLeast = null) =>
        Limited(Math.Max(atLeast?.Ticks ?? 0, AfterFailures(failures).Ticks * (0.5 + (Random.Shared.NextDouble() / 2))));

    private TimeSpan Limited(double ticks) => ticks < Longest.Ticks ? new((long)ticks) : Longest;
}
