using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The bitmaps are null unless a crash or a local error occurred, so the check costs a read only two loads.</summary>
internal sealed class OutOfSyncRegions(long lengthBytes)
{
    private const int GrainBytes = 4096;

    private DirtyBitmap? inDoubt;
    private DirtyBitmap? localFailed;
    private DirtyBitmap? toRepair;
    private DirtyBitmap? needsSpace;

    /// <summary>Grains that may differ since a crash. Kept until they are recopied or the secondary is recorded as Stale.</summary>
    public DirtyBitmap? InDoubt
    {
        get => Volatile.Read(ref inDoubt);
        set => Volatile.Write(ref inDoubt, value);
    }

    /// <summary>
    /// Grains that only the secondary has, because a local write failed. The local disk may return older content, so the guest reads them
    /// from the secondary until a local write succeeds.
    /// </summary>
    public DirtyBitmap? LocalFailed => Volatile.Read(ref localFailed);

    /// <summary><see cref="LocalFailed"/> plus the grains that the local disk could not read. A local write clears them.</summary>
    public DirtyBitmap? ToRepair => Volatile.Read(ref toRepair);

    /// <summary>The part of <see cref="LocalFailed"/> that a guest's write could not allocate. Its repair must allocate it.</summary>
    public DirtyBitmap? NeedsSpace => Volatile.Read(ref needsSpace);

    /// <summary>Writes were acknowledged without a secondary since this replica was opened, so an attach needs a resync.</summary>
    public bool HasWrittenDegraded { get; set; }

    public void MarkLocalFailed(BlockRange range)
    {
        Mark(ref toRepair, range);
        Mark(ref localFailed, range);
    }

    public void MarkNeedsSpace(BlockRange range) => Mark(ref needsSpace, range);

    public void MarkUnreadable(BlockRange range) => Mark(ref toRepair, range);

    public void Repaired(BlockRange range)
    {
        LocalFailed?.Clear(range);
        ToRepair?.Clear(range);
        NeedsSpace?.Clear(range);
    }

    /// <summary>Drops the bitmaps. They no longer matter once the secondary is recorded as Stale.</summary>
    public void Forget()
    {
        Volatile.Write(ref localFailed, null);
        Volatile.Write(ref toRepair, null);
        Volatile.Write(ref needsSpace, null);
        Volatile.Write(ref inDoubt, null);
    }

    private void Mark(ref DirtyBitmap? bitmap, BlockRange range)
    {
        DirtyBitmap marked = Volatile.Read(ref bitmap) ?? new DirtyBitmap(lengthBytes, GrainBytes);
        marked.Set(range);
        marked = Interlocked.CompareExchange(ref bitmap, marked, null) ?? marked;
        marked.Set(range);
    }
}
