using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Serves the last checkpoint after a failover, and meanwhile commits the active and hidden disk into the secondary disk. The buffers stay
/// authoritative for their grains until the commit is complete. So a commit that restarts after a crash gives the same result.
/// </summary>
/// <remarks>
/// A guest write to a buffered grain goes to the active disk and through to the secondary disk, wherever the commit is. If the
/// write-through fails, the commit fails but the guest's write does not. Write-through then stops until the retry, unless the end of the
/// commit may be recorded. Writes to other grains go to the secondary disk only. A power loss destroys the buffers and leaves an
/// inconsistent disk, so flushes must wait for <see cref="Completion"/>.
/// </remarks>
internal sealed class FailoverCommit(IBlockDevice disk, CheckpointBuffers buffers, ActiveDisk view, ErrorLatch errors, TimeProvider time)
{
    private const int ChunkBytes = 1 << 20;

    /// <summary>The smallest hole of common file systems.</summary>
    private const int HoleBytes = 4096;

    /// <summary>At this size, the fixed cost of a flush is small even on a fast disk.</summary>
    private const int MaxUnflushedBytes = 64 << 20;

    /// <summary>The other volumes of the pool may wait for such a flush. This is a quarter of the default peer timeout.</summary>
    private static readonly TimeSpan PacedFlushTime = TimeSpan.FromMilliseconds(750);

    private readonly FlushWindow window = new(WritePacer.DefaultWindowBytes, MaxUnflushedBytes, PacedFlushTime);
    private WriteTotal unflushed;

    /// <summary>Keeps the commit and guest writes out of each other's ranges.</summary>
    private readonly RangeLock inFlight = new();
    private volatile bool failed;

    /// <summary>A restart may find the record Done and drop the buffers. So a guest write succeeds only if the disk has it.</summary>
    private volatile bool mayBeDone;
    private volatile TaskCompletionSource<BlockStatus> completion = Pending();

    /// <summary>The pool was full during this commit. From then on, the commit needs no more space than its result.</summary>
    private bool savesSpace;

    /// <summary>This attempt has had an error other than a write that found no space.</summary>
    private volatile bool hasOtherError;

    private enum Pass
    {
        /// <summary>One request for each run of buffered grains.</summary>
        WholeRuns,

        HolesOnly,

        /// <summary>The zeroes within a run stay holes.</summary>
        HolesAndData,
    }

    /// <summary>The result of a flush during the commit. Ok means that every completed write is durable on the secondary disk.</summary>
    public Task<BlockStatus> Completion => completion.Task;

    /// <summary>The status of a failed attempt. QEMU waits after NoSpace, but a VM ends after any other error.</summary>
    public BlockStatus Failure => failed && !hasOtherError ? BlockStatus.NoSpace : BlockStatus.IoError;

    public void Retry()
    {
        (failed, hasOtherError) = (false, false);
        completion = Pending();
    }

    /// <summary>Called with the gate held, or when the replica closes.</summary>
    public void End(BlockStatus status)
    {
        failed = status != BlockStatus.Ok;
        completion.TrySetResult(status);
    }

    /// <summary>Flushes the disk after a complete run, and records that the buffers are no longer needed.</summary>
    public async ValueTask<bool> TryRecordAsync(BufferRotation rotation, long epoch)
    {
        if (failed)
        {
            // A write-through failed, perhaps in a range that was already committed.
            return false;
        }

        // A guest write may have been flushed only to the active disk while the commit ran.
        if (!await TryFlushAsync())
        {
            return false;
        }

        mayBeDone = true;
        try
        {
            await rotation.CommitAsync(new EpochRecord(epoch, EpochPhase.Done), taken: null);
            return true;
        }
        catch (ReplicationException e)
        {
            errors.Report(ReplicationError.FailoverCommit, BlockStatus.IoError, e.Message);
            return false;
        }
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        view.ReadAsync(buffers, offsetBytes, destination);

    public async ValueTask<BlockStatus> WriteAsync(BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, bool zeroes)
    {
        using RangeLock.Held held = await inFlight.AcquireAsync(range.ExpandTo(GrainBytes, disk.LengthBytes));
        for (long offset = range.Offset; offset < range.End;)
        {
            BlockRange piece = NextPiece(offset, range.End, out bool isBuffered);
            ReadOnlyMemory<byte> data = zeroes ? default : source.Slice((int)(offset - range.Offset), (int)piece.Length);
            BlockStatus status = BlockStatus.Ok;
            if (isBuffered)
            {
                // The commit reads this back. A writeback that failed unnoticed would put wrong data on the disk.
                status = await view.WriteAsync(buffers, piece, data, flags | RequestFlags.ForceUnitAccess, zeroes);
            }

            if (status == BlockStatus.Ok && (mayBeDone || !(isBuffered && failed)))
            {
                status = zeroes
                    ? await ZeroFallback.WriteZeroesAsync(disk, piece, flags & ~RequestFlags.FastOnly)
                    : await disk.WriteAsync(piece.Offset, data, flags);
                if (isBuffered && status != BlockStatus.Ok)
                {
                    Fail(status, $"a write at {piece} during the commit into the secondary disk: {status}");
                    status = mayBeDone ? status : BlockStatus.Ok;
                }
            }

            if (status != BlockStatus.Ok)
            {
                errors.Report(ReplicationError.SecondaryDisk, status, $"a write at {piece} during failover: {status}");
                return status;
            }

            offset = piece.End;
        }

        return BlockStatus.Ok;
    }

    /// <summary>Copies the buffers into the secondary disk and flushes it.</summary>
    /// <returns>False after an error, which is latched. Null if cancelled. Waiting flushes then get Shutdown.</returns>
    public async Task<bool?> RunAsync(CancellationToken token)
    {
        BlockStatus status = savesSpace ? BlockStatus.NoSpace : await CommitAsync(Pass.WholeRuns, token);
        if (status == BlockStatus.NoSpace)
        {
            savesSpace = true;
            status = await CommitAsync(Pass.HolesOnly, token);
            status = status == BlockStatus.Ok ? await CommitAsync(Pass.HolesAndData, token) : status;
        }

        if (status == BlockStatus.Shutdown && token.IsCancellationRequested)
        {
            End(BlockStatus.Shutdown);
            return null;
        }

        return status == BlockStatus.Ok && await TryFlushAsync();
    }

    private async ValueTask<bool> TryFlushAsync()
    {
        long began = time.GetTimestamp();
        BlockStatus flushed = await disk.FlushAsync();
        window.Flushed(unflushed, time.GetElapsedTime(began));
        unflushed = default;
        return flushed == BlockStatus.Ok || Fail(flushed, $"flushing the committed secondary disk: {flushed}", isFlush: true);
    }

    private int GrainBytes => Math.Max(buffers.Copied.GrainBytes, buffers.Written.GrainBytes);

    /// <summary>Latches an error, except for a full pool that the next pass may avoid.</summary>
    private async ValueTask<BlockStatus> CommitAsync(Pass pass, CancellationToken token)
    {
        for (long from = 0; NextHeld(from, out BlockRange run); from = run.End)
        {
            if (token.IsCancellationRequested)
            {
                return BlockStatus.Shutdown;
            }

            if (window.IsFilledBy(unflushed) && !await TryFlushAsync())
            {
                return BlockStatus.IoError;
            }

            BlockStatus status = await CommitAsync(pass, run);

            // A new hole can need a block for the file system's metadata. Later holes may free one.
            if (status == BlockStatus.Ok || (status, pass) is (BlockStatus.NoSpace, Pass.HolesOnly))
            {
                continue;
            }

            if ((status, pass) is not (BlockStatus.NoSpace, Pass.WholeRuns))
            {
                Fail(status, $"committing {run} into the secondary disk: {status}");
            }

            return status;
        }

        return BlockStatus.Ok;
    }

    private async ValueTask<BlockStatus> CommitAsync(Pass pass, BlockRange run)
    {
        using RangeLock.Held held = await inFlight.AcquireAsync(run.ExpandTo(GrainBytes, disk.LengthBytes));
        using PooledBuffer content = await BufferPool.Shared.RentAsync((int)run.Length);
        BlockStatus status = await view.ReadAsync(buffers, run.Offset, content.Memory);
        for (int at = 0; status == BlockStatus.Ok && at < run.Length;)
        {
            int length = AlikeBytes(content.Span[at..], pass == Pass.WholeRuns ? (int)run.Length : HoleBytes, out bool isZero);
            if (isZero)
            {
                status = await ZeroFallback.WriteZeroesAsync(disk, new(run.Offset + at, length), RequestFlags.MayUnmap);
            }
            else if (pass != Pass.HolesOnly)
            {
                status = await disk.WriteAsync(run.Offset + at, content.Memory.Slice(at, length));
                unflushed = unflushed.Add(length);
            }

            at += length;
        }

        return status;
    }

    /// <summary>The length of the leading blocks that are all zero, or that all contain data.</summary>
    private static int AlikeBytes(Span<byte> content, int blockBytes, out bool isZero)
    {
        int length = Math.Min(blockBytes, content.Length);
        isZero = content[..length].IsAllZero();
        while (length < content.Length && content[length..Math.Min(length + blockBytes, content.Length)].IsAllZero() == isZero)
        {
            length += blockBytes;
        }

        return Math.Min(length, content.Length);
    }

    private bool NextHeld(long from, out BlockRange run)
    {
        bool copied = buffers.Copied.TryFindSet(from, out BlockRange hidden, ChunkBytes);
        bool written = buffers.Written.TryFindSet(from, out BlockRange active, ChunkBytes);
        run = !written || (copied && hidden.Offset <= active.Offset) ? hidden : active;
        return copied || written;
    }

    private BlockRange NextPiece(long offset, long end, out bool isBuffered)
    {
        int grain = Math.Min(buffers.Copied.GrainBytes, buffers.Written.GrainBytes);
        isBuffered = IsBuffered(offset);
        long next = (offset / grain * grain) + grain;
        while (next < end && IsBuffered(next) == isBuffered)
        {
            next += grain;
        }

        return BlockRange.FromTo(offset, Math.Min(next, end));
    }

    private bool IsBuffered(long offset) => buffers.Written.IsSet(offset) || buffers.Copied.IsSet(offset);

    private static TaskCompletionSource<BlockStatus> Pending() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private bool Fail(BlockStatus status, string message, bool isFlush = false)
    {
        if (isFlush || status != BlockStatus.NoSpace)
        {
            hasOtherError = true;
        }

        failed = true;
        errors.Report(ReplicationError.FailoverCommit, status, message);
        return false;
    }
}
