using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Where the secondary may differ from the primary's disk: since a crash, after a local error, or by writes that it never got. Null and false
/// in the usual case, so that a read costs two loads.
/// </summary>
internal sealed class OutOfSyncRegions(long lengthBytes)
{
    private const int GrainBytes = 4096;

    private DirtyBitmap? inDoubt;
    private DirtyBitmap? localFailed;
    private DirtyBitmap? toRepair;

    /// <summary>What may differ from the secondary since a crash: until all of it was made equal, or the secondary is recorded as Stale.</summary>
    public DirtyBitmap? InDoubt
    {
        get => Volatile.Read(ref inDoubt);
        set => Volatile.Write(ref inDoubt, value);
    }

    /// <summary>What only the secondary holds, because the local disk neither took the write nor reads: until a write succeeds there. The guest reads
    /// it from the secondary, because the local disk may read again with older content.</summary>
    public DirtyBitmap? LocalFailed => Volatile.Read(ref localFailed);

    /// <summary><see cref="LocalFailed"/>, and what the local disk could not read although both disks hold the same: until a write succeeds there.</summary>
    public DirtyBitmap? ToRepair => Volatile.Read(ref toRepair);

    /// <summary>Writes were acknowledged without a secondary since this replica was opened: a full resync is needed.</summary>
    public bool HasWrittenDegraded { get; set; }

    public void MarkLocalFailed(BlockRange range)
    {
        Mark(ref toRepair, range);
        Mark(ref localFailed, range);
    }

    public void MarkUnreadable(BlockRange range) => Mark(ref toRepair, range);

    /// <summary>The local disk has the same content as the secondary again.</summary>
    public void Repaired(BlockRange range)
    {
        LocalFailed?.Clear(range);
        ToRepair?.Clear(range);
    }

    /// <summary>The secondary is gone, and the record says so: what differs from it no longer matters.</summary>
    public void Forget()
    {
        Volatile.Write(ref localFailed, null);
        Volatile.Write(ref toRepair, null);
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
