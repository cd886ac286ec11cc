using System.Numerics;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The extents that a secondary has written since its last sync point but one. The primary stores each sync point after the secondary. So
/// a snapshot of the primary whose sync point looks current lacks only writes to these extents. They are kept in memory, and the journal
/// has their exact ranges.
/// </summary>
internal sealed class RecentWrites(long lengthBytes, WriteJournal journal)
{
    private readonly int extentShift = BitOperations.Log2((ulong)ActivityLog.ExtentBytesOf(lengthBytes));
    private volatile DirtyBitmap latest = NoExtents();
    private volatile DirtyBitmap former = NoExtents();
    private long latestBegan;

    public void Add(BlockRange range)
    {
        journal.Add(range);
        latest.Set(BlockRange.FromTo(range.Offset >> extentShift, ((range.End - 1) >> extentShift) + 1));
    }

    public void BeginPeriod()
    {
        (former, latest) = (latest, NoExtents());
        journal.DropBefore(latestBegan);
        latestBegan = journal.Mark();
    }

    /// <summary>Leaves the journal as it is, because a promoted copy still needs it.</summary>
    public void Clear() => (former, latest, latestBegan) = (NoExtents(), NoExtents(), 0);

    /// <summary>Those of the latest period come first.</summary>
    public IReadOnlyList<int> Extents() => [.. NumbersOf(latest).Union(NumbersOf(former))];

    /// <summary>The offsets in this bitmap are the numbers of extents.</summary>
    private static DirtyBitmap NoExtents() => new(ActivityLog.MaxExtents, grainBytes: 1);

    private static IEnumerable<int> NumbersOf(DirtyBitmap extents) =>
        extents.SetRanges().SelectMany(range => Enumerable.Range((int)range.Offset, (int)range.Length));
}
