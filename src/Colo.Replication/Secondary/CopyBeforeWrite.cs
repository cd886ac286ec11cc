using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Saves a grain of the secondary disk to the hidden disk before its first overwrite in an epoch. If the copy fails, the write must not
/// happen.
/// </summary>
internal sealed class CopyBeforeWrite(
    IBlockDevice disk, BufferPolicy policy, ErrorLatch errors, OwnedTasks tasks, IReplicationObserver observer)
{
    /// <summary>The largest single copy. A 1 MiB request needs one read and one write.</summary>
    private const int MaxRunBytes = 1 << 20;

    /// <summary>Up to this size, a query for holes costs more than reading the zeroes.</summary>
    private const int SmallBytes = 64 << 10;

    private readonly BufferShare memory = new(BufferPool.Shared);

    /// <param name="isZeroing">Such a request can cover gigabytes of holes. It does not change them, so they are not saved.</param>
    /// <returns>Ok if the range may be overwritten. Overflow if the buffer is at its limit. NoSpace if its medium is full.
    /// Shutdown after a failed assertion. Any other status is latched as <see cref="ReplicationError.Backup"/>.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<BlockStatus> CopyAsync(CheckpointBuffers buffers, BlockRange range, bool isZeroing)
    {
        DirtyBitmap copied = buffers.Copied;
        BlockRange grains = range.ExpandTo(copied.GrainBytes, copied.LengthBytes);
        using RangeLock.Held held = await buffers.Copying.AcquireAsync(grains);
        long from = grains.Offset;
        while (from < grains.End && NextRun(copied, from, grains.End, out BlockRange run))
        {
            if (isZeroing && run.Length > SmallBytes && await HoleEndAsync(run.Offset, run.End) == run.End)
            {
                long hole = run.End < grains.End ? await HoleEndAsync(run.End, grains.End) : run.End;
                from = Math.Max(run.End, hole / copied.GrainBytes * copied.GrainBytes);
                continue;
            }

            long end = await CopyRunAsync(buffers, run);
            if (end < 0)
            {
                buffers.HasFailedWrite = true;
                return (BlockStatus)(-end);
            }

            copied.Set(BlockRange.FromTo(run.Offset, end));
            observer.CopiedBeforeWrite(end - run.Offset);
            from = end;
        }

        if (buffers.AllocatedBytes >= policy.HighWaterBytes && buffers.ShouldReportHighWater())
        {
            observer.CheckpointWanted(CheckpointReason.HighWater);
        }

        return BlockStatus.Ok;
    }

    /// <summary>Finds the next run of uncopied grains. The search is bounded, so that a small write never scans a huge bitmap.</summary>
    private static bool NextRun(DirtyBitmap copied, long from, long end, out BlockRange run)
    {
        while (from < end && copied.IsSet(from))
        {
            from += copied.GrainBytes;
        }

        long runEnd = from;
        while (runEnd < end && runEnd - from < MaxRunBytes && !copied.IsSet(runEnd))
        {
            runEnd = Math.Min(runEnd + copied.GrainBytes, end);
        }

        run = from < end ? BlockRange.FromTo(from, runEnd) : default;
        return from < end;
    }

    private async ValueTask<long> HoleEndAsync(long from, long end)
    {
        List<BlockExtent> extents = [];
        return await disk.GetExtentsAsync(BlockRange.FromTo(from, end), extents, maxExtents: 1) == BlockStatus.Ok
            && extents is [var first] && (first.Kind & ExtentKind.Zero) != 0
            ? first.Range.End
            : from;
    }

    /// <returns>The end offset of the copy, or a negated <see cref="BlockStatus"/>.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<long> CopyRunAsync(CheckpointBuffers buffers, BlockRange run)
    {
        using PooledBuffer old = await memory.RentAsync((int)run.Length);
        BlockStatus status = await disk.ReadAsync(run.Offset, old.Memory);
        if (status != BlockStatus.Ok)
        {
            return Failed(status, $"reading the old content of {run} from the secondary disk: {status}");
        }

        if (!tasks.Check(!buffers.Copied.IsAnySet(run), "a grain is saved only once in an epoch"))
        {
            return -(long)BlockStatus.Shutdown;
        }

        if (old.Span.IsAllZero())
        {
            status = await buffers.Hidden.WriteZeroesAsync(run, RequestFlags.MayUnmap);
        }
        else
        {
            await (buffers.Pacer?.AdmitAsync(run) ?? default);
            if (!buffers.TryReserve(run.Length, policy.LimitBytes))
            {
                return -(long)BlockStatus.Overflow;
            }

            status = await buffers.Hidden.WriteAsync(run.Offset, old.Memory);
            buffers.EndReservation(run.Length);
        }

        return status == BlockStatus.Ok ? run.End
            : status == BlockStatus.NoSpace ? -(long)status
            : Failed(status, $"saving the old content of {run} in the hidden disk: {status}");
    }

    private long Failed(BlockStatus status, string message)
    {
        errors.Report(ReplicationError.Backup, status, message);

        // The caller would take these two for a full buffer, but here the device has failed.
        return -(long)(status is BlockStatus.Overflow or BlockStatus.NoSpace ? BlockStatus.IoError : status);
    }
}
