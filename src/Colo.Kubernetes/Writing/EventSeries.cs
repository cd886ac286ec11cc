namespace Colo.Kubernetes;

internal sealed class SeenEvent
{
    public required DateTimeOffset First { get; init; }

    public int Count { get; set; }

    public string? EventName { get; set; }

    public required LinkedListNode<EventKey> Place { get; init; }
}

/// <summary>Counts repeated Events and limits the rate for each object. Its memory is bounded. Not thread-safe.</summary>
internal sealed class EventSeries(EventRecorderOptions options, TimeProvider time)
{
    private const int MaxSeries = 4096;
    private const int MaxBuckets = 4096;

    private readonly Dictionary<EventKey, SeenEvent> series = [];
    private readonly LinkedList<EventKey> oldestFirst = new();
    private readonly Dictionary<(ObjectKey About, string? Uid), Bucket> buckets = [];

    public SeenEvent Count(EventKey key)
    {
        if (series.TryGetValue(key, out SeenEvent? seen))
        {
            oldestFirst.Remove(seen.Place);
            oldestFirst.AddLast(seen.Place);
        }
        else
        {
            seen = new SeenEvent { First = key.At, Place = oldestFirst.AddLast(key) };
            series.Add(key, seen);
            if (series.Count > MaxSeries)
            {
                series.Remove(oldestFirst.First!.Value);
                oldestFirst.RemoveFirst();
            }
        }

        seen.Count++;
        return seen;
    }

    public bool MaySend(EventKey key)
    {
        long now = time.GetTimestamp();
        (ObjectKey, string?) about = (key.About, key.Involved.Uid);
        Bucket bucket = buckets.TryGetValue(about, out Bucket known) ? Refill(known, now) : new Bucket(options.Burst, now);
        bool may = bucket.Tokens >= 1;
        buckets[about] = may ? bucket with { Tokens = bucket.Tokens - 1 } : bucket;
        if (buckets.Count > MaxBuckets)
        {
            Forget(now);
        }

        return may;
    }

    private Bucket Refill(Bucket bucket, long now) => new(
        Math.Min(options.Burst, bucket.Tokens + (time.GetElapsedTime(bucket.At, now) / options.RefillInterval)), now);

    /// <summary>Drops the fullest half of the buckets, because a full bucket equals a new one.</summary>
    private void Forget(long now)
    {
        foreach ((ObjectKey, string?) key in
            buckets.OrderByDescending(b => Refill(b.Value, now).Tokens).Take(MaxBuckets / 2).Select(b => b.Key).ToArray())
        {
            buckets.Remove(key);
        }
    }

    private readonly record struct Bucket(double Tokens, long At);
}
