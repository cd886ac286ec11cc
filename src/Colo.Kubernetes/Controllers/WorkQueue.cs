using System.Threading.Channels;

namespace Colo.Kubernetes;

/// <summary>
/// A queue of keys without duplicates, like client-go's workqueue. Only one worker holds a key at a time. A key that is added while a
/// worker holds it is queued again after <see cref="Done"/>.
/// </summary>
public sealed class WorkQueue : IDisposable
{
    private readonly WorkQueueOptions options;
    private readonly TimeProvider time;
    private readonly Lock guard = new();

    /// <summary>Pending keys that no worker holds.</summary>
    private readonly Channel<ObjectKey> ready = Channel.CreateUnbounded<ObjectKey>();

    private readonly Dictionary<ObjectKey, long> pending = [];

    private readonly Dictionary<ObjectKey, long> taken = [];
    private readonly Dictionary<ObjectKey, int> failures = [];
    private readonly DelayedKeys delayed;

    public WorkQueue(string name, WorkQueueOptions options, TimeProvider time)
    {
        Name = name;
        this.options = options;
        this.time = time;
        delayed = new DelayedKeys(time, Add);
    }

    public string Name { get; }

    /// <summary>Lets tests count the keys that are ready, without taking one.</summary>
    internal int Depth => ready.Reader.Count;

    public void Add(ObjectKey key)
    {
        lock (guard)
        {
            if (!pending.TryAdd(key, time.GetTimestamp()))
            {
                return;
            }

            KubernetesMetrics.QueueAdds.WithLabels(Name).Inc();
            if (!taken.ContainsKey(key))
            {
                HandOut(key);
            }
        }
    }

    /// <summary>If the key is already scheduled, the earlier time applies.</summary>
    public void AddAfter(ObjectKey key, TimeSpan delay)
    {
        if (delay <= TimeSpan.Zero)
        {
            Add(key);
            return;
        }

        delayed.Add(key, delay);
    }

    public void AddRateLimited(ObjectKey key)
    {
        int before;
        lock (guard)
        {
            before = failures.GetValueOrDefault(key);
            failures[key] = before + 1;
        }

        KubernetesMetrics.QueueRetries.WithLabels(Name).Inc();
        double whole =
            Math.Min(options.MaxDelay.TotalMilliseconds, options.BaseDelay.TotalMilliseconds * Math.Pow(2, Math.Min(before, 40)));
        delayed.Add(key, TimeSpan.FromMilliseconds(whole * (1 + (options.Jitter * Random.Shared.NextDouble()))));
    }

    public void Forget(ObjectKey key)
    {
        lock (guard)
        {
            failures.Remove(key);
        }
    }

    public int Failures(ObjectKey key)
    {
        lock (guard)
        {
            return failures.GetValueOrDefault(key);
        }
    }

    /// <summary>Waits for the next key. The caller must call <see cref="Done"/>, even after a failure.</summary>
    public async ValueTask<ObjectKey> GetAsync(CancellationToken token)
    {
        ObjectKey key = await ready.Reader.ReadAsync(token);
        lock (guard)
        {
            long now = time.GetTimestamp();
            pending.Remove(key, out long since);
            taken.Add(key, now);
            KubernetesMetrics.QueueDepth.WithLabels(Name).Dec();
            KubernetesMetrics.QueueDuration.WithLabels(Name).Observe(time.GetElapsedTime(since, now).TotalSeconds);
        }

        return key;
    }

    public void Done(ObjectKey key)
    {
        lock (guard)
        {
            if (!taken.Remove(key, out long since))
            {
                throw new InvalidOperationException($"{key} was not taken from the queue");
            }

            KubernetesMetrics.WorkDuration.WithLabels(Name).Observe(time.GetElapsedTime(since).TotalSeconds);
            if (pending.ContainsKey(key))
            {
                HandOut(key);
            }
        }
    }

    public void Dispose() => delayed.Dispose();

    private void HandOut(ObjectKey key)
    {
        KubernetesMetrics.QueueDepth.WithLabels(Name).Inc();
        ready.Writer.TryWrite(key);
    }
}
