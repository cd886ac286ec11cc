namespace Colo.Blocks;

/// <summary>Even a buffered write blocks for as long as its disk hangs. Some threads must leave such calls to another thread.</summary>
public static class CallerThread
{
    /// <summary>Set by a thread that has to serve its requests elsewhere after a failover.</summary>
    [field: ThreadStatic]
    public static bool MustOutliveDisks { get; set; }

    /// <summary>A blocked thread pool would stop the heartbeats of all volumes.</summary>
    public static bool MustNotWait => MustOutliveDisks || Thread.CurrentThread.IsThreadPoolThread;
}
