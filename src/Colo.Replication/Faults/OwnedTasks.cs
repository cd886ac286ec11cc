using System.Diagnostics.CodeAnalysis;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The background tasks and assertions of a replica. The first bug in either stops it until it is reopened.</summary>
internal sealed class OwnedTasks(IReplicationObserver observer)
{
    private readonly CancellationTokenSource closing = new();
    private readonly CancellationTokenSource crashed = new();
    private readonly Lock gate = new();
    private readonly List<Task> tasks = [];
    private CopyFault? crash;

    /// <summary>Cancelled when the replica is disposed.</summary>
    public CancellationToken Closing => closing.Token;

    public CopyFault? Crash => Volatile.Read(ref crash);

    public static bool IsBug(Exception error) => error is not OperationCanceledException && !FaultMapping.IsExpected(error);

    /// <summary>The action runs on the thread that finds the first bug, or at once if there was one.</summary>
    public void OnCrash(Action stop) => crashed.Token.Register(stop);

    /// <summary>Also checked in a Release build. No fault of a disk, a peer or the record may make the condition false.</summary>
    public void Assert([DoesNotReturnIf(false)] bool holds, string invariant)
    {
        if (!holds)
        {
            throw Violated(new(invariant));
        }
    }

    /// <summary>Like <see cref="Assert"/>, for a request, which must leave its gate and answer with a status.</summary>
    public bool Check(bool holds, string invariant)
    {
        if (!holds)
        {
            Violated(new(invariant));
        }

        return holds;
    }

    /// <summary>Stops the replica after an assertion of its lineage or disk. Returns the error for the caller.</summary>
    public ReplicationException Violated(InvariantException bug)
    {
        Fail(bug);
        return new(ReplicationFault.Failed, bug.Message, inner: bug);
    }

    /// <summary>A failed assertion in the call has the effect of <see cref="Assert"/>.</summary>
    public async ValueTask GuardAsync(ValueTask call)
    {
        try
        {
            await call;
        }
        catch (InvariantException bug)
        {
            throw Violated(bug);
        }
    }

    public async ValueTask<T> GuardAsync<T>(ValueTask<T> call)
    {
        Task<T> result = call.AsTask();
        await GuardAsync(new ValueTask(result));
        return await result;
    }

    public void ThrowIfStopped()
    {
        if (Crash is { } reason)
        {
            throw new ReplicationException(ReplicationFault.Failed, reason.Message);
        }
    }

    /// <summary>Any exception of the callback stops the replica. With a plain timer, it would end the process.</summary>
    /// <param name="period">Null for a timer that fires once.</param>
    public ITimer CreateTimer(TimeProvider time, Action callback, TimeSpan dueTime, TimeSpan? period = null)
    {
        return time.CreateTimer(Tick, null, dueTime, period ?? Timeout.InfiniteTimeSpan);

        void Tick(object? state)
        {
            try
            {
                callback();
            }
            catch (Exception e)
            {
                Fail(e);
            }
        }
    }

    public void Fail(Exception bug)
    {
        Stop(new($"stopped by an internal error: {bug.Message}"));
        observer.TaskCrashed(bug);
    }

    public void Stop(CopyFault reason)
    {
        Interlocked.CompareExchange(ref crash, reason, null);
        crashed.Cancel();
    }

    public void Own(Task task)
    {
        lock (gate)
        {
            tasks.RemoveAll(static ended => ended.IsCompleted);
            tasks.Add(ReportBugAsync(task));
        }
    }

    public Task CancelAsync() => closing.CancelAsync();

    public async Task EndAsync()
    {
        Task[] owned;
        lock (gate)
        {
            owned = [.. tasks];
        }

        await Task.WhenAll(owned).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Never throws. Unlike with <see cref="Own"/>, the close does not wait for the task.</summary>
    public async Task ReportBugAsync(Task task)
    {
        await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (task.Exception?.InnerException is { } error && IsBug(error))
        {
            Fail(error);
        }
    }
}
