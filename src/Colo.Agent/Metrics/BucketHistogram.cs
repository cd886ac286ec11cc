using System.Runtime.CompilerServices;
using Colo.Blocks;
using Prometheus;

namespace Colo.Agent.Metrics;

/// <summary>The counts are exact. The sum is estimated from the midpoints of the buckets.</summary>
internal sealed class BucketHistogram
{
    private readonly Histogram histogram;

    /// <summary>The counts last copied from each source. A new source (after a promotion or a reopen) starts at zero.</summary>
    private readonly ConditionalWeakTable<object, Dictionary<string, long[]>> copied = [];

    public BucketHistogram(MetricFactory make, string name, string help, string[] labels) => histogram = make.CreateHistogram(
        name,
        help,
        labels,
        new HistogramConfiguration { Buckets = [.. LatencyBuckets.UpperBounds.Select(b => b.TotalSeconds)] });

    public void Copy(object source, IReadOnlyList<long> now, string[] labels)
    {
        if (now.Count == 0)
        {
            return;
        }

        Dictionary<string, long[]> ofSource = copied.GetValue(source, _ => new(StringComparer.Ordinal));
        if (!ofSource.TryGetValue(labels[^1], out long[]? before))
        {
            ofSource[labels[^1]] = before = new long[LatencyBuckets.Count];
        }

        Histogram.Child child = histogram.WithLabels(labels);
        for (int bucket = 0; bucket < now.Count; bucket++)
        {
            if (now[bucket] > before[bucket])
            {
                child.Observe(Middle(bucket), now[bucket] - before[bucket]);
                before[bucket] = now[bucket];
            }
        }
    }

    public void Forget(string[] labels)
    {
        foreach (string[] child in histogram.GetAllLabelValues().Where(v => v.AsSpan(0, labels.Length).SequenceEqual(labels)).ToArray())
        {
            histogram.RemoveLabelled(child);
        }
    }

    private static double Middle(int bucket)
    {
        IReadOnlyList<TimeSpan> bounds = LatencyBuckets.UpperBounds;
        double lower = bucket == 0 ? 0 : bounds[bucket - 1].TotalSeconds;
        return bucket < bounds.Count ? (lower + bounds[bucket].TotalSeconds) / 2 : lower * 2;
    }
}
