using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The extents that a secondary has written since its last sync point but one. The primary stores each sync point after the secondary. So
/// a snapshot of the primary whose sync point looks current lacks only writes to these extents. They are kept in memory.
/// </summary>
public sealed class RecentWrites(long lengthBytes)
{
    /// <summary>The guest writes to at most one full activity log between two sync points.</summary>
    public const int MaxExtents = 2 * ActivityLog.Capacity;

    private volatile DirtyBitmap latest = new(lengthBytes, ActivityLog.ExtentBytes);
    private volatile DirtyBitmap former = new(lengthBytes, ActivityLog.ExtentBytes);

    internal void Add(BlockRange range)
    {
        DirtyBitmap extents = latest;
        if (!extents.IsAllSet(range))
        {
            extents.Set(range);
        }
    }

    internal void BeginPeriod()
    {
        former = latest;
        latest = new(lengthBytes, ActivityLog.ExtentBytes);
    }

    internal void Clear()
    {
        BeginPeriod();
        BeginPeriod();
    }

    /// <summary>Those of the latest period come first.</summary>
    internal IReadOnlyList<int> Extents() => [.. NumbersOf(latest).Union(NumbersOf(former)).Take(MaxExtents)];

    private static IEnumerable<int> NumbersOf(DirtyBitmap extents) => extents.SetRanges().SelectMany(range => Enumerable.Range(
        (int)(range.Offset / ActivityLog.ExtentBytes), (int)((range.Length + ActivityLog.ExtentBytes - 1) / ActivityLog.ExtentBytes)));
}
