using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The hidden and active disk of one epoch, with bitmaps of the grains that they hold. Bits are never cleared. A checkpoint replaces the
/// whole object.
/// </summary>
internal sealed class CheckpointBuffers
{
    private int highWaterReported;
    private int fullReported;
    private long reservedBytes;

    public CheckpointBuffers(EpochOverlays pair, WritePacer? pacer)
    {
        (Pair, Pacer) = (pair, pacer);
        Copied = new DirtyBitmap(pair.Hidden.LengthBytes, pair.Hidden.GrainBytes);
        Written = new DirtyBitmap(pair.Active.LengthBytes, pair.Active.GrainBytes);
    }

    public EpochOverlays Pair { get; }

    /// <summary>Null for buffers in memory. In a pool, a long flush of the buffers would stall every volume there.</summary>
    public WritePacer? Pacer { get; }

    public IOverlayDevice Hidden => Pair.Hidden;

    public IOverlayDevice Active => Pair.Active;

    /// <summary>Grains whose old content the hidden disk holds. A bit is set before the overwrite of its grain begins.</summary>
    public DirtyBitmap Copied { get; }

    public DirtyBitmap Written { get; }

    /// <summary>A write that has failed may have stored some of its grains. The bitmaps lack those.</summary>
    public bool HasFailedWrite { get; set; }

    /// <summary>Reads may return wrong data. Set before the checkpoint is dropped, which has to wait for the failing disk.</summary>
    public bool IsLost { get; set; }

    /// <summary>Makes concurrent first writes to a grain wait for a single copy.</summary>
    public RangeLock Copying { get; } = new();

    /// <summary>Serializes the read-modify-write of partial grains in the active disk.</summary>
    public RangeLock Filling { get; } = new();

    /// <summary>Completes when the epoch ends. Writes that wait for space await it.</summary>
    public TaskCompletionSource Ended { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public long AllocatedBytes => Hidden.AllocatedBytes + Active.AllocatedBytes;

    public static async ValueTask<CheckpointBuffers> AdoptAsync(EpochOverlays pair, WritePacer? pacer)
    {
        CheckpointBuffers buffers = new(pair, pacer);
        await buffers.ReadBitmapsAsync();
        return buffers;
    }

    /// <summary>Marks every grain that the buffers hold. No write may be in flight.</summary>
    public async ValueTask ReadBitmapsAsync()
    {
        await MarkAsync(Hidden, Copied);
        await MarkAsync(Active, Written);
    }

    /// <summary>Keeps concurrent copies within the limit. After true, the caller must call <see cref="EndReservation"/>.</summary>
    public bool TryReserve(long bytes, long limitBytes)
    {
        long reserved = Interlocked.Add(ref reservedBytes, bytes);
        if (AllocatedBytes + reserved <= limitBytes)
        {
            return true;
        }

        EndReservation(bytes);
        return false;
    }

    public void EndReservation(long bytes) => Interlocked.Add(ref reservedBytes, -bytes);

    public bool ShouldReportHighWater() => Interlocked.Exchange(ref highWaterReported, 1) == 0;

    public bool ShouldReportFull() => Interlocked.Exchange(ref fullReported, 1) == 0;

    private static async ValueTask MarkAsync(IOverlayDevice overlay, DirtyBitmap held)
    {
        const int Batch = 4096;
        List<BlockExtent> extents = [];
        long offset = 0;
        while (offset < overlay.LengthBytes)
        {
            extents.Clear();
            BlockStatus status = await overlay.GetExtentsAsync(BlockRange.FromTo(offset, overlay.LengthBytes), extents, Batch);
            if (status != BlockStatus.Ok || extents.Count == 0)
            {
                throw new ReplicationException(ReplicationFault.Failed, $"a checkpoint buffer cannot be read at {offset}: {status}");
            }

            foreach (BlockExtent extent in extents)
            {
                if ((extent.Kind & ExtentKind.Hole) == 0)
                {
                    held.Set(extent.Range);
                }

                offset = extent.Range.End;
            }
        }
    }
}
