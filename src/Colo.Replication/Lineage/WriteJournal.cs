using System.Runtime.InteropServices;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The exact ranges of recent writes. Outside them and the dirty map, both copies are durably equal. So the journal narrows the extents of
/// the <see cref="ActivityLog"/> to what was written lately. It is never synced, and names the whole disk in case of doubt.
/// </summary>
/// <remarks>See RECOVERY.md, "The journal".</remarks>
internal sealed class WriteJournal(IJournalStore? store, long lengthBytes)
{
    /// <summary>About 2 MiB. It is reached only while no range can be dropped, as during a resync.</summary>
    internal const int MaxRanges = 1 << 17;

    /// <summary>A scattered write takes as long to repair as this many adjacent bytes.</summary>
    private const int BytesPerSeek = 32 << 10;

    private const int MaxAheadBytes = 1 << 20;

    private readonly Lock gate = new();
    private readonly List<BlockRange> ranges = [];

    /// <summary>The position of the first range. Positions never repeat.</summary>
    private long dropped;

    /// <summary>The last range, if it was added after the last <see cref="Mark"/>.</summary>
    private BlockRange latest;
    private long unmarkedBytes;

    /// <summary>Null while the journal is kept in this process only.</summary>
    private JournalOwner? storedFor;

    /// <summary>Estimates the work to repair what was added since the last <see cref="Mark"/>.</summary>
    public long UnmarkedBytes => Volatile.Read(ref unmarkedBytes);

    public bool NamesWholeDisk
    {
        get
        {
            lock (gate)
            {
                return ranges.Contains(WholeDisk);
            }
        }
    }

    private BlockRange WholeDisk => new(0, lengthBytes);

    /// <summary>Continues the journal of a former process. False if the store has none of this owner.</summary>
    public bool TryLoad(JournalOwner owner)
    {
        if (store?.Read(owner) is not { } stored || !stored.All(WholeDisk.Contains))
        {
            return false;
        }

        Invariant.Assert(dropped + ranges.Count == 0, "a stored journal is loaded before the first write");
        ranges.AddRange(stored);
        StoreFor(owner);
        return true;
    }

    /// <summary>From now on the journal survives this process. Null ends that.</summary>
    public void StoreFor(JournalOwner? owner)
    {
        lock (gate)
        {
            storedFor = owner;
            Store();
        }
    }

    /// <summary>Call this before the write starts.</summary>
    public void Add(BlockRange range)
    {
        lock (gate)
        {
            if (range.IsEmpty || latest.Contains(range))
            {
                return;
            }

            // A sequential writer gets ranges of growing length, and so needs few of them.
            long aheadBytes = range.Offset > latest.Offset && range.Offset <= latest.End ? Math.Min(latest.Length, MaxAheadBytes) : 0;
            Append(ranges.Count < MaxRanges ? BlockRange.FromTo(range.Offset, Math.Min(range.End + aheadBytes, lengthBytes)) : WholeDisk);
        }
    }

    /// <summary>The copies may differ in unknown places. That ends when a later mark is dropped.</summary>
    public void AddWholeDisk()
    {
        lock (gate)
        {
            Append(WholeDisk);
        }
    }

    /// <summary>Returns the position after the ranges so far.</summary>
    public long Mark()
    {
        lock (gate)
        {
            (latest, unmarkedBytes) = (default, 0);
            return dropped + ranges.Count;
        }
    }

    public void DropBefore(long mark)
    {
        lock (gate)
        {
            Invariant.Assert(mark <= dropped + ranges.Count, "the journal forgets only ranges from before a mark");
            if (mark > dropped)
            {
                ranges.RemoveRange(0, (int)(mark - dropped));
                ranges.Capacity = ranges.Count == 0 ? 0 : ranges.Capacity;
                dropped = mark;
                Store();
            }
        }
    }

    /// <summary>No write may be in flight, and no extent in doubt.</summary>
    public void Clear()
    {
        StoreFor(null);
        DropBefore(Mark());
    }

    /// <summary>Takes the ranges of another complete journal. No write may be in flight.</summary>
    public void ReplaceWith(IReadOnlyList<BlockRange> others)
    {
        lock (gate)
        {
            (dropped, latest) = (dropped + ranges.Count, default);
            ranges.Clear();
            ranges.AddRange(others);
            Store();
        }
    }

    /// <summary>Returns the parts of these extents that the journal names, in whole grains of the dirty map and in disk order.</summary>
    public IEnumerable<BlockRange> Narrow(IEnumerable<int> extents) =>
        ActivityLog.RangesOf(extents, lengthBytes) is { Count: > 0 } wide ? Intersect(wide, Joined()) : [];

    /// <summary>Each list must be in disk order, without overlaps.</summary>
    public static IEnumerable<BlockRange> Intersect(IReadOnlyList<BlockRange> wide, IReadOnlyList<BlockRange> written)
    {
        for (int w = 0, r = 0; w < wide.Count && r < written.Count;)
        {
            if (wide[w].Overlaps(written[r]))
            {
                yield return BlockRange.FromTo(Math.Max(wide[w].Offset, written[r].Offset), Math.Min(wide[w].End, written[r].End));
            }

            (w, r) = wide[w].End < written[r].End ? (w + 1, r) : (w, r + 1);
        }
    }

    /// <summary>All ranges in whole grains, in disk order.</summary>
    public List<BlockRange> Joined()
    {
        BlockRange[] all;
        lock (gate)
        {
            all = [.. ranges];
        }

        return BlockRange.Join(all.Select(range => range.ExpandTo(DirtyMapFile.GrainBytes, lengthBytes)));
    }

    private void Append(BlockRange range)
    {
        if (range == WholeDisk)
        {
            dropped += ranges.Count;
            ranges.Clear();
        }

        ranges.Add(latest = range);
        unmarkedBytes += Math.Max(range.Length, BytesPerSeek);
        if (storedFor is not null && range == WholeDisk)
        {
            Store();
        }
        else if (storedFor is not null)
        {
            store?.Append(range);
        }
    }

    private void Store()
    {
        if (storedFor is { } owner)
        {
            store?.Replace(owner, CollectionsMarshal.AsSpan(ranges));
        }
        else
        {
            store?.Delete();
        }
    }
}
