namespace Colo.Kubernetes;

internal sealed class SeenEvent
{
    public required DateTimeOffset First { get; init; }

    public int Count { get; set; }

    public string? EventName { get; set; }
}

/// <summary>Counts repeated Events and limits the rate for each object. Its memory is bounded. Not thread-safe.</summary>
internal sealed class EventSeries(EventRecorderOptions options, TimeProvider time)
{
    private const int MaxSeries = 4096;
    private const int MaxBuckets = 4096;

    private readonly OrderedDictionary<EventKey, SeenEvent> oldestFirst = [];
    private readonly Dictionary<(ObjectKey About, string? Uid), TokenBucket> buckets = [];

    public SeenEvent Count(EventKey key)
    {
        oldestFirst.Remove(key, out SeenEvent? seen);
        oldestFirst.Add(key, seen ??= new() { First = key.At });
        if (oldestFirst.Count > MaxSeries)
        {
            oldestFirst.RemoveAt(0);
        }

        seen.Count++;
        return seen;
    }

    public bool MaySend(EventKey key)
    {
        if (buckets.Count > MaxBuckets)
        {
            // Drop the fullest half, because a full bucket equals a new one.
            buckets.OrderBy(bucket => bucket.Value.Taken).Take(MaxBuckets / 2).ToList().ForEach(bucket => buckets.Remove(bucket.Key));
        }

        (ObjectKey, string?) about = (key.About, key.Involved.Uid);
        buckets.TryAdd(about, new(options.Burst, options.RefillInterval, time));
        return buckets[about].TryTake();
    }
}
