using System.Threading.Channels;
using Colo.Contracts;

namespace Colo.Kubernetes;

/// <summary>
/// A queue of keys without duplicates, like client-go's workqueue. Only one worker holds a key at a time. A key that is added while a
/// worker holds it is queued again after <see cref="Done"/>.
/// </summary>
public sealed class WorkQueue : IDisposable
{
    /// <summary>After this many urgent keys an ordinary one follows, so that none starves.</summary>
    private const int MaxUrgentInARow = 9;

    private readonly WorkQueueOptions options;
    private readonly TimeProvider time;
    private readonly Lock guard = new();

    /// <summary>Pending keys that no worker holds.</summary>
    private readonly LinkedList<ObjectKey> urgent = [], ordinary = [];

    /// <summary>Has one item for each key of those two lists.</summary>
    private readonly Channel<bool> ready = Channel.CreateUnbounded<bool>();

    private readonly Dictionary<ObjectKey, (long Since, LinkedListNode<ObjectKey> Place, bool IsUrgent)> pending = [];

    private readonly Dictionary<ObjectKey, long> taken = [];
    private readonly Dictionary<ObjectKey, int> failures = [];
    private readonly DelayedKeys delayed;
    private int urgentInARow;

    public WorkQueue(string name, WorkQueueOptions options, TimeProvider time)
    {
        Name = name;
        this.options = options;
        this.time = time;
        delayed = new DelayedKeys(time, Add);
    }

    public string Name { get; }

    /// <summary>Selects the keys that go first. It runs each time a key is added or retried, so it must be fast.</summary>
    public Func<ObjectKey, bool>? IsUrgent { get; set; }

    /// <summary>Lets tests count the keys that are ready, without taking one.</summary>
    internal int Depth => ready.Reader.Count;

    public void Add(ObjectKey key)
    {
        bool isUrgent = IsUrgent?.Invoke(key) == true;
        lock (guard)
        {
            if (pending.ContainsKey(key))
            {
                if (isUrgent)
                {
                    Promote(key);
                }

                return;
            }

            pending[key] = (time.GetTimestamp(), new(key), isUrgent);
            KubernetesMetrics.QueueAdds.WithLabels(Name).Inc();
            if (!taken.ContainsKey(key))
            {
                HandOut(key);
            }
        }
    }

    public void AddAll(IEnumerable<ObjectKey> keys) => keys.ToList().ForEach(Add);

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
        TimeSpan delay = new Backoff(options.BaseDelay, options.MaxDelay).AfterFailures(before + 1);
        delayed.Add(key, delay * (1 + (options.Jitter * Random.Shared.NextDouble())));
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
        await ready.Reader.ReadAsync(token);
        lock (guard)
        {
            ObjectKey key = TakeNext();
            long now = time.GetTimestamp(), since = pending[key].Since;
            pending.Remove(key);
            taken.Add(key, now);
            KubernetesMetrics.QueueDepth.WithLabels(Name).Dec();
            KubernetesMetrics.QueueDuration.WithLabels(Name).Observe(time.GetElapsedTime(since, now).TotalSeconds);
            return key;
        }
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
        (pending[key].IsUrgent ? urgent : ordinary).AddLast(pending[key].Place);
        ready.Writer.TryWrite(true);
    }

    private void Promote(ObjectKey key)
    {
        LinkedListNode<ObjectKey> place = pending[key].Place;
        pending[key] = pending[key] with { IsUrgent = true };
        if (place.List == ordinary)
        {
            ordinary.Remove(place);
            urgent.AddLast(place);
        }
    }

    private ObjectKey TakeNext()
    {
        bool takesUrgent = urgent.Count > 0 && (ordinary.Count == 0 || urgentInARow < MaxUrgentInARow);
        urgentInARow = takesUrgent && ordinary.Count > 0 ? urgentInARow + 1 : 0;
        LinkedList<ObjectKey> level = takesUrgent ? urgent : ordinary;
        ObjectKey key = level.First!.Value;
        level.RemoveFirst();
        return key;
    }
}
