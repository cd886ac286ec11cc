namespace Colo.Agent.Csi;

/// <summary>Decides when a mounted filesystem is checked, and remembers that it has stopped. Thread-safe.</summary>
internal sealed class FilesystemWatch
{
    /// <summary>A filesystem can stop without a failed write, for example if it finds damage. A check costs two short programs.</summary>
    private const int TicksBetweenChecks = 30;

    /// <summary>The filesystem reacts to a failed write a moment after the agent has counted it.</summary>
    private const int ChecksAfterFailure = 3;

    private readonly Lock guard = new();
    private Task running = Task.CompletedTask;
    private volatile bool hasStopped;
    private long knownFailures;
    private int urgentChecks;
    private int ticksLeft;

    /// <summary>Only a new mount ends this state.</summary>
    public bool HasStopped => hasStopped;

    /// <summary>The check in progress. It keeps the mount busy.</summary>
    public Task Running
    {
        get
        {
            lock (guard)
            {
                return running;
            }
        }
    }

    /// <param name="failedWrites">The number of writes that the device has failed so far.</param>
    /// <param name="hasStoppedAsync">Its argument is true after a failed write. Returns null if it cannot check now.</param>
    public void Tick(long failedWrites, Func<bool, Task<bool?>> hasStoppedAsync)
    {
        lock (guard)
        {
            if (hasStopped || !running.IsCompleted)
            {
                return;
            }

            if (failedWrites != knownFailures)
            {
                (knownFailures, urgentChecks) = (failedWrites, ChecksAfterFailure);
            }

            if (urgentChecks > 0 || --ticksLeft <= 0)
            {
                running = CheckAsync(hasStoppedAsync);
            }
        }
    }

    private async Task CheckAsync(Func<bool, Task<bool?>> hasStoppedAsync)
    {
        if (await hasStoppedAsync(urgentChecks > 0) is { } result)
        {
            (hasStopped, urgentChecks, ticksLeft) = (result, Math.Max(0, urgentChecks - 1), TicksBetweenChecks);
        }
    }
}
