using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The bitmaps are null unless a crash or a local error occurred, so the check costs a read only two loads.</summary>
internal sealed class OutOfSyncRegions(long lengthBytes)
{
    private const int GrainBytes = 4096;

    private readonly Lock marking = new();
    private long marks;
    private DirtyBitmap? inDoubt;
    private DirtyBitmap? damaged;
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

    /// <summary>The part of <see cref="ToRepair"/> that must be written again. The rest is only suspected.</summary>
    public DirtyBitmap? Damaged => Volatile.Read(ref damaged);

    public bool HasAllContent => ToRepair is not { CountSet: > 0 };

    /// <summary>Rises with every mark.</summary>
    public long Marks => Volatile.Read(ref marks);

    /// <summary>The part of <see cref="LocalFailed"/> that a guest's write could not allocate. Its repair must allocate it.</summary>
    public DirtyBitmap? NeedsSpace => Volatile.Read(ref needsSpace);

    /// <summary>Writes were acknowledged without a secondary since this replica was opened, so an attach needs a resync.</summary>
    public bool HasWrittenDegraded { get; set; }

    public void MarkLocalFailed(BlockRange range)
    {
        Mark(ref damaged, range);
        MarkSuspected(range);
    }

    /// <summary>The range has recent writes, which the disk may have lost when it failed another one.</summary>
    public void MarkSuspected(BlockRange range)
    {
        lock (marking)
        {
            Mark(ref toRepair, range);
            Mark(ref localFailed, range);
        }
    }

    /// <summary>Does nothing if there are newer marks.</summary>
    /// <param name="marksBefore">The value of <see cref="Marks"/> before a successful flush that began with nothing damaged.</param>
    public void ClearSuspected(long marksBefore)
    {
        lock (marking)
        {
            if (marks == marksBefore)
            {
                Volatile.Write(ref localFailed, null);
                Volatile.Write(ref toRepair, null);
            }
        }
    }

    public void MarkNeedsSpace(BlockRange range) => Mark(ref needsSpace, range);

    public void MarkUnreadable(BlockRange range)
    {
        Mark(ref damaged, range);
        Mark(ref toRepair, range);
    }

    public void Repaired(BlockRange range)
    {
        LocalFailed?.Clear(range);
        ToRepair?.Clear(range);
        Damaged?.Clear(range);
        NeedsSpace?.Clear(range);
    }

    /// <summary>Drops the bitmaps. They no longer matter once the secondary is recorded as Stale.</summary>
    public void Forget()
    {
        Volatile.Write(ref localFailed, null);
        Volatile.Write(ref toRepair, null);
        Volatile.Write(ref damaged, null);
        Volatile.Write(ref needsSpace, null);
        Volatile.Write(ref inDoubt, null);
    }

    private void Mark(ref DirtyBitmap? bitmap, BlockRange range)
    {
        lock (marking)
        {
            DirtyBitmap marked = Volatile.Read(ref bitmap) ?? new DirtyBitmap(lengthBytes, GrainBytes);
            marked.Set(range);
            Volatile.Write(ref bitmap, marked);
            Interlocked.Increment(ref marks);
        }
    }
}
