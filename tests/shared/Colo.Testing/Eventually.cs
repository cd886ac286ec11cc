using System.Diagnostics;

namespace Colo.Testing;

/// <summary>Waits for a condition. The timeout only detects hangs and says nothing about speed.</summary>
public static class Eventually
{
    private static readonly AsyncLocal<TimeSpan?> OwnBound = new(), OwnLongestPause = new();
    private static readonly TimeSpan ShortestPause = TimeSpan.FromMilliseconds(10);

    /// <summary>A test that sets it changes only its own waits.</summary>
    public static TimeSpan Bound
    {
        get => OwnBound.Value ?? TimeSpan.FromSeconds(60);
        set => OwnBound.Value = value;
    }

    /// <summary>The pause grows with the wait, because polling takes CPU time from the processes that the test waits for.</summary>
    public static TimeSpan LongestPause
    {
        get => OwnLongestPause.Value ?? TimeSpan.FromMilliseconds(150);
        set => OwnLongestPause.Value = value;
    }

    public static async Task TrueAsync(Func<Task<bool>> condition, string what)
    {
        long start = Stopwatch.GetTimestamp();
        while (!await condition())
        {
            if (Stopwatch.GetElapsedTime(start) > Bound)
            {
                throw new TimeoutException($"timed out after {Bound}: {what}");
            }

            TimeSpan pause = ShortestPause + (Stopwatch.GetElapsedTime(start) / 10);
            await Task.Delay(pause < LongestPause ? pause : LongestPause);
        }
    }

    public static Task TrueAsync(Func<bool> condition, string what) => TrueAsync(() => Task.FromResult(condition()), what);
}
