using System.Collections.Concurrent;

namespace Colo.Operator.Backups;

/// <summary>
/// Repeats calls to one target without holding up a reconcile. Each key has at most one running call. If that takes long, the caller
/// gets the reply before it. Thread-safe.
/// </summary>
internal sealed class BackgroundCalls<T>(TimeProvider time)
    where T : class
{
    private static readonly TimeSpan Patience = TimeSpan.FromMilliseconds(250);

    /// <summary>Longer than any call, and than the pause between two reconciles.</summary>
    private static readonly TimeSpan Expiry = TimeSpan.FromMinutes(5);

    private readonly ConcurrentDictionary<string, Call> calls = new(StringComparer.Ordinal);
    private long sweptAt = time.GetTimestamp();

    /// <summary>The calls that have outlasted the patience. While there is one, no caller waits.</summary>
    private int late;

    /// <returns>The newest reply. Null before the first.</returns>
    public async Task<T?> PollAsync(string key, Func<Task<T>> start, CancellationToken token)
    {
        Sweep();
        Call call = calls.GetOrAdd(key, _ => new());
        Task<T> running;
        lock (call)
        {
            call.UsedAt = time.GetTimestamp();
            running = call.Running ??= start();
        }

        if (Volatile.Read(ref late) == 0)
        {
            await ((Task)running.WaitAsync(Patience, time, token)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!running.IsCompleted)
            {
                Interlocked.Increment(ref late);
                _ = running.ContinueWith(_ => Interlocked.Decrement(ref late), TaskScheduler.Default);
            }
        }

        if (running.IsCompleted)
        {
            lock (call)
            {
                call.Running = call.Running == running ? null : call.Running;
            }

            call.Newest = await running;
        }

        return call.Newest;
    }

    /// <summary>Drops the key and its reply, unless a call is running.</summary>
    public bool TryEnd(string key)
    {
        if (calls.GetValueOrDefault(key) is { Running.IsCompleted: false })
        {
            return false;
        }

        calls.TryRemove(key, out _);
        return true;
    }

    private void Sweep()
    {
        if (time.GetElapsedTime(Volatile.Read(ref sweptAt)) > Expiry)
        {
            Volatile.Write(ref sweptAt, time.GetTimestamp());
            foreach ((string key, _) in calls.Where(entry => time.GetElapsedTime(entry.Value.UsedAt) > Expiry))
            {
                TryEnd(key);
            }
        }
    }

    private sealed class Call
    {
        public Task<T>? Running { get; set; }

        public T? Newest { get; set; }

        public long UsedAt { get; set; }
    }
}
