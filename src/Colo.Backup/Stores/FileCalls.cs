using Colo.Contracts;
using Colo.Linux;

namespace Colo.Backup.Stores;

/// <summary>Runs the calls to a filesystem that may hang, such as a hard NFS mount without its server. Thread-safe.</summary>
/// <remarks>
/// A thread in the kernel cannot be cancelled, so a call that makes no progress is abandoned. No call starts until all abandoned ones have
/// returned. That limits the threads, and a late rename or deletion cannot overtake what this process does next.
/// </remarks>
internal sealed class FileCalls(string directory, TimeSpan timeout)
{
    /// <summary>More than the uploads and restores use to keep a NAS busy.</summary>
    public const int MaxThreads = 16;

    private readonly SemaphoreSlim threads = new(MaxThreads, MaxThreads);
    private int abandoned;

    /// <param name="token">Ends only the wait for a thread.</param>
    public async Task<T> RunAsync<T>(Func<FileCall, T> work, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(threads, token);
        if (Volatile.Read(ref abandoned) > 0)
        {
            throw Silent();
        }

        FileCall call = new();
        Task<T> running = FileThread.RunAsync(() => work(call));
        while (call.WaitOrAbandon(timeout) is { } left)
        {
            await ((Task)running).WaitAsync(left, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (running.IsCompleted)
            {
                return await running;
            }
        }

        Interlocked.Increment(ref abandoned);
        _ = CountDownAfterAsync(running);
        throw Silent();
    }

    private async Task CountDownAfterAsync(Task running)
    {
        await running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Interlocked.Decrement(ref abandoned);
    }

    private BackupException Silent() => new(
        FailureReason.StoreUnavailable,
        $"the filesystem of {directory} has not answered for {new Duration(timeout)} (--directory-timeout). Check its server or disk, "
        + "and the network. Backups continue when it answers");
}

/// <summary>Connects a call's thread with its waiting caller.</summary>
internal sealed class FileCall
{
    private readonly Lock gate = new();
    private long progressedAt = TimeProvider.System.GetTimestamp();
    private bool isAbandoned;

    /// <summary>Restarts the timeout. Call it before each step that changes a file.</summary>
    /// <exception cref="OperationCanceledException">The call is abandoned.</exception>
    public void Progress() => Copy([], []);

    /// <summary>The only way to the caller's memory, which has another use once the call is abandoned. It counts as progress.</summary>
    /// <exception cref="OperationCanceledException">The call is abandoned.</exception>
    public void Copy(ReadOnlySpan<byte> source, Span<byte> destination)
    {
        lock (gate)
        {
            progressedAt = isAbandoned ? throw new OperationCanceledException() : TimeProvider.System.GetTimestamp();
            source.CopyTo(destination);
        }
    }

    /// <returns>The rest of the timeout, or null if the call is abandoned now.</returns>
    public TimeSpan? WaitOrAbandon(TimeSpan timeout)
    {
        lock (gate)
        {
            TimeSpan left = timeout - TimeProvider.System.GetElapsedTime(progressedAt);
            isAbandoned = left <= TimeSpan.Zero;
            return isAbandoned ? null : left;
        }
    }
}
