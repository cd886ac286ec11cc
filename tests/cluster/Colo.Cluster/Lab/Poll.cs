using System.Diagnostics;

namespace Colo.Cluster.Lab;

/// <summary>Waits for conditions in the cluster. The timeouts only detect hangs.</summary>
internal static class Poll
{
    /// <summary>Above what any single step takes on a busy two-core machine.</summary>
    public static readonly TimeSpan StepTimeout = ClusterSettings.Patience * TimeSpan.FromSeconds(90);

    private static readonly TimeSpan Interval = ClusterSettings.Patience * TimeSpan.FromMilliseconds(200);

    /// <param name="condition">Returns null if the condition holds, or else a description of the current state.</param>
    public static async Task UntilAsync(string what, Func<Task<string?>> condition, TimeSpan? within = null)
    {
        long start = Stopwatch.GetTimestamp();
        while (await condition() is { } instead)
        {
            if (Stopwatch.GetElapsedTime(start) > (within ?? StepTimeout))
            {
                throw new TimeoutException($"timed out after {within ?? StepTimeout}: {what}; instead: {instead}");
            }

            await Task.Delay(Interval);
        }
    }
}
