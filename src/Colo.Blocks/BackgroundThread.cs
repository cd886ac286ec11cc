namespace Colo.Blocks;

/// <summary>
/// Starts threads without throwing. A start fails if the process has no free descriptor, process ID or memory. The caller has usually
/// queued a request by then. An exception would free the request's buffer, and a later thread would run it on another request's data.
/// </summary>
public static class BackgroundThread
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(20);

    /// <summary>Longer than idle disk workers live, so that their threads become free.</summary>
    private static readonly TimeSpan ShortageLimit = TimeSpan.FromSeconds(15);

    /// <summary>Blocks during a shortage. If it lasts, the process ends, which the replicas survive like any crash.</summary>
    public static Thread Start(string name, ThreadStart run)
    {
        for (TimeSpan waited = TimeSpan.Zero; ; waited += RetryPause)
        {
            if (TryStart(name, run) is { } thread)
            {
                return thread;
            }

            if (waited >= ShortageLimit)
            {
                Environment.FailFast(
                    $"No thread could be started for {ShortageLimit.TotalSeconds} s. Raise the limits of open files, processes or memory.");
            }

            Thread.Sleep(RetryPause);
        }
    }

    /// <summary>Returns null during a shortage.</summary>
    public static Thread? TryStart(string name, ThreadStart run)
    {
        try
        {
            Thread thread = new(run) { IsBackground = true, Name = name };
            thread.Start();
            return thread;
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            return null;
        }
    }
}
