namespace Colo.Kubernetes;

internal sealed class DelayedKeys : IDisposable
{
    /// <summary>Superseded entries are removed if they outnumber the keys by more than this.</summary>
    private const int SlackEntries = 64;

    /// <summary>A timer cannot run for more than a few weeks. If it fires early, it is set again.</summary>
    private static readonly TimeSpan LongestTimer = TimeSpan.FromDays(1);

    private readonly TimeProvider time;
    private readonly Action<ObjectKey> due;
    private readonly ITimer timer;
    private readonly Lock guard = new();
    private readonly Dictionary<ObjectKey, long> dueAt = [];

    /// <summary>May contain superseded entries. Only the time in dueAt is valid.</summary>
    private readonly PriorityQueue<ObjectKey, long> order = new();

    public DelayedKeys(TimeProvider time, Action<ObjectKey> due)
    {
        this.time = time;
        this.due = due;
        timer = time.CreateTimer(_ => Fire(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
    }

    public void Add(ObjectKey key, TimeSpan delay)
    {
        long now = time.GetTimestamp();
        long at = now + (long)(delay.TotalSeconds * time.TimestampFrequency);
        lock (guard)
        {
            if (dueAt.TryGetValue(key, out long earlier) && earlier <= at)
            {
                return;
            }

            dueAt[key] = at;
            order.Enqueue(key, at);
            Sweep();
            Arm(now);
        }
    }

    public void Dispose() => timer.Dispose();

    private void Fire()
    {
        List<ObjectKey> dueKeys = [];
        lock (guard)
        {
            long now = time.GetTimestamp();
            while (order.TryPeek(out ObjectKey key, out long at) && at <= now)
            {
                order.Dequeue();
                if (dueAt.TryGetValue(key, out long current) && current == at)
                {
                    dueAt.Remove(key);
                    dueKeys.Add(key);
                }
            }

            Arm(now);
        }

        dueKeys.ForEach(due);
    }

    private void Arm(long now)
    {
        if (order.TryPeek(out _, out long first))
        {
            // Round up, because a timer counts whole milliseconds.
            double milliseconds =
                Math.Clamp(Math.Ceiling(time.GetElapsedTime(now, first).TotalMilliseconds), 0, LongestTimer.TotalMilliseconds);
            timer.Change(TimeSpan.FromMilliseconds(milliseconds), Timeout.InfiniteTimeSpan);
        }
    }

    private void Sweep()
    {
        if (order.Count > (2 * dueAt.Count) + SlackEntries)
        {
            order.Clear();
            order.EnqueueRange(dueAt.Select(entry => (entry.Key, entry.Value)));
        }
    }
}
