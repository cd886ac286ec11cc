using System.Numerics;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The extents that a secondary has written since its last sync point but one. The primary stores each sync point after the secondary. So
/// a snapshot of the primary whose sync point looks current lacks only writes to these extents. They are kept in memory, and the journal
/// has their exact ranges. It keeps a range until the primary has settled it, if the primary does that.
/// </summary>
internal sealed class RecentWrites(long lengthBytes, WriteJournal journal)
{
    private readonly int extentShift = BitOperations.Log2((ulong)ActivityLog.ExtentBytesOf(lengthBytes));
    private volatile DirtyBitmap latest = NoExtents();
    private volatile DirtyBitmap former = NoExtents();

    /// <summary>The journal's position at the last sync point. Null before the first one since the attach.</summary>
    private long? latestBegan;

    /// <summary>Both disks have durably stored the writes before this position. Null until the primary has settled some.</summary>
    private long? settled;

    /// <summary>True if the primary's disk differs from this one only in the journal's ranges, even after a power loss.</summary>
    public bool IsJournalComplete { get; private set; }

    public void Add(BlockRange range)
    {
        journal.Add(range);
        latest.Set(BlockRange.FromTo(range.Offset >> extentShift, ((range.End - 1) >> extentShift) + 1));
    }

    /// <summary>A settlement takes effect one sync point later, when the primary has stored the one that brought it.</summary>
    public void BeginPeriod(bool settles)
    {
        Invariant.Assert(settled is null || settled <= latestBegan, "a settlement covers only writes from before the last sync point");
        (former, latest) = (latest, NoExtents());
        journal.DropBefore(settled ?? latestBegan ?? 0);
        IsJournalComplete = settled is not null;
        settled = settles ? latestBegan : settled;
        latestBegan = journal.Mark();
    }

    /// <summary>Leaves the journal as it is, because a promoted copy still needs it.</summary>
    public void Clear() => (IsJournalComplete, former, latest, latestBegan, settled) = (false, NoExtents(), NoExtents(), null, null);

    /// <summary>Those of the latest period come first.</summary>
    public IReadOnlyList<int> Extents() => [.. NumbersOf(latest).Union(NumbersOf(former))];

    /// <summary>The offsets in this bitmap are the numbers of extents.</summary>
    private static DirtyBitmap NoExtents() => new(ActivityLog.MaxExtents, grainBytes: 1);

    private static IEnumerable<int> NumbersOf(DirtyBitmap extents) =>
        extents.SetRanges().SelectMany(range => Enumerable.Range((int)range.Offset, (int)range.Length));
}
