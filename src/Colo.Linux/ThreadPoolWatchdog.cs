using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// Adds threads to the thread pool when its work waits. Some calls on the pool normally use only the page cache, but block if a disk
/// stalls. By itself the runtime adds about one thread a second, so heartbeats would stop and the node would count as dead.
/// </summary>
public sealed class ThreadPoolWatchdog : IDisposable
{
    /// <summary>The pool can double several times within the default heartbeat timeout of 3 seconds.</summary>
    private static readonly TimeSpan ProbeTime = TimeSpan.FromMilliseconds(250);

    /// <summary>After ten seconds without a late probe, the pool may shrink again.</summary>
    private const int ProbesUntilReset = 40;

    /// <summary>The pool of a small node has only two threads, so doubling alone would start too slowly.</summary>
    private const int MinAddedThreads = 16;

    /// <summary>Limits the memory for stacks. Above it, the runtime adds threads at its own pace.</summary>
    private const int MaxThreads = 512;

    private readonly ManualResetEventSlim stopped = new(initialState: false, spinCount: 0);
    private readonly Thread thread;
    private volatile bool isProbeWaiting;

    public ThreadPoolWatchdog() => thread = BackgroundThread.Start("pool watchdog", Watch);

    public void Dispose()
    {
        stopped.Set();
        thread.Join();
        stopped.Dispose();
    }

    private void Watch()
    {
        ThreadPool.GetMinThreads(out int normal, out int completionPorts);
        long probesInTime = 0;
        while (!stopped.Wait(ProbeTime))
        {
            if (isProbeWaiting)
            {
                probesInTime = 0;
                int wanted = Math.Min((2 * ThreadPool.ThreadCount) + MinAddedThreads, MaxThreads);
                ThreadPool.SetMinThreads(Math.Max(normal, wanted), completionPorts);
                continue;
            }

            if (++probesInTime == ProbesUntilReset)
            {
                ThreadPool.SetMinThreads(normal, completionPorts);
            }

            isProbeWaiting = true;
            ThreadPool.UnsafeQueueUserWorkItem(static watchdog => watchdog.isProbeWaiting = false, this, preferLocal: false);
        }

        ThreadPool.SetMinThreads(normal, completionPorts);
    }
}
