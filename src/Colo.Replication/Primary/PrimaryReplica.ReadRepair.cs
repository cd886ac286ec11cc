using System.Threading.Channels;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Copies back from the secondary what the local disk failed to write or to read. Until that has succeeded, only the secondary has this
/// content, so it must not be detached.
/// </summary>
public sealed partial class PrimaryReplica
{
    private const int RepairPieceBytes = 1 << 20;

    /// <summary>Pause before the first attempt and after each failed one: the disk has just failed.</summary>
    private static readonly TimeSpan RepairInterval = TimeSpan.FromSeconds(1);

    private readonly RequestGate repairWrites = new();
    private readonly FailureStreak failedWrites;

    /// <summary>Pages that are repaired first, because a guest waits for them. If one does not fit, the next attempt adds it.</summary>
    private readonly Channel<BlockRange> awaitedPages = Channel.CreateBounded<BlockRange>(2 * UncachedWritesInFlight);
    private int isRepairing;
    private long repairAdvancedAt;

    /// <summary>A piece that the local disk has rejected. Only the repair's task uses it.</summary>
    private BlockRange? rejectedPiece;

    /// <summary>The disk keeps rejecting writes, or a guest waits for a long recopy. A switchover ends both without a loss.</summary>
    /// <remarks>In a pool that gains a little space now and then, each repair succeeds while the guest keeps failing.</remarks>
    public bool CannotRepair => IsRepairOverdue || ((failedWrites.IsPersistent || IsRecopyOverdue) && CompleteSecondary is not null);

    private bool IsRepairOverdue =>
        outOfSync.LocalFailed is { CountSet: > 0 } && Volatile.Read(ref isRepairing) == 1
        && time.GetElapsedTime(Volatile.Read(ref repairAdvancedAt)) >= DiskTimeout;

    /// <summary>Other pieces do not count as progress then. A hole or an allocated block can be repaired even in a full pool.</summary>
    private bool IsRepairStuck => rejectedPiece is { } piece && outOfSync.LocalFailed?.IsAnySet(piece) == true;

    /// <summary>The link for guest reads and read repair. Null unless the secondary has every acknowledged write.</summary>
    private IReplicationLink? CompleteSecondary =>
        serve.State == ServeState.Replicating && Attached is { } secondary && (secondary.IsReadable || IsRecordedInSync)
            ? secondary.Link
            : null;

    /// <summary>
    /// The local disk has failed a flush, and the secondary is in sync. No repair helps until the disk is reopened. So the guest reads
    /// everything from the secondary, which stays InSync for the failover.
    /// </summary>
    private bool OnlySecondaryIsComplete => HasFailedFlush && IsRecordedInSync;

    /// <summary>Only the secondary has this range. The guest reads it from there until it has been written back.</summary>
    private void RepairFailedWrite(BlockRange range)
    {
        outOfSync.MarkLocalFailed(range);
        DropIncompleteCopy();
        BeginRepair();
    }

    /// <summary>Linux must read a page to change a part of it. With a bad sector, that fails until the whole page is written.</summary>
    private void RepairPartialPagesFirst(BlockRange failed)
    {
        const int PageBytes = DirtyEstimate.PageBytes;
        foreach (long edge in new[] { failed.Offset, failed.End }.Where(edge => edge % PageBytes != 0))
        {
            long page = edge - (edge % PageBytes);
            awaitedPages.Writer.TryWrite(BlockRange.FromTo(page, Math.Min(page + PageBytes, LengthBytes)));
        }
    }

    /// <summary>The caller must be in the gate, so that no other secondary is attached meanwhile.</summary>
    private void RepairFailedRead(BlockRange range)
    {
        outOfSync.MarkUnreadable(range);
        BeginRepair();
    }

    /// <summary>
    /// Writes the secondary's content to the local disk. The caller must have entered the gate before it read that content.
    /// </summary>
    /// <returns>False if a disk failed or the secondary is lost. In the latter case the guest may have written newer data.</returns>
    private async ValueTask<bool> WriteBackAsync(long offsetBytes, ReadOnlyMemory<byte> content)
    {
        await pacer.AdmitAsync(new(offsetBytes, content.Length));

        // After a failed writeback the secondary returns older content, and only a flush reveals that.
        BlockStatus flushed = CompleteSecondary is { } remote ? await FlushSecondaryAsync(remote) : BlockStatus.Shutdown;
        if (flushed != BlockStatus.Ok)
        {
            ForwardFailed($"a flush before a copy from the secondary failed: {flushed}", flushed, isFlush: true);
            return false;
        }

        bool entered = repairWrites.TryEnter();
        try
        {
            return entered && serve.State == ServeState.Replicating
                && await quorum.LocalCalls.WaitAsync(WriteAroundHolesAsync(offsetBytes, content)) == BlockStatus.Ok;
        }
        finally
        {
            if (entered)
            {
                repairWrites.Exit();
            }
        }
    }

    /// <summary>A repair can cover the whole activity log. Writing zeroes into its holes could fill the pool.</summary>
    /// <remarks>Zeroes that a guest could not write are written. Otherwise the repair would succeed while the guest still fails.</remarks>
    private async ValueTask<BlockStatus> WriteAroundHolesAsync(long offsetBytes, ReadOnlyMemory<byte> content)
    {
        List<BlockExtent> extents = [];
        if (await local.GetExtentsAsync(new(offsetBytes, content.Length), extents) != BlockStatus.Ok
            || extents.Sum(extent => extent.Range.Length) != content.Length)
        {
            return await local.WriteAsync(offsetBytes, content);
        }

        foreach (BlockExtent extent in extents)
        {
            ReadOnlyMemory<byte> piece = content.Slice((int)(extent.Range.Offset - offsetBytes), (int)extent.Range.Length);
            bool staysHole = (extent.Kind & ExtentKind.Zero) != 0 && piece.Span.IsAllZero()
                && outOfSync.NeedsSpace?.IsAnySet(extent.Range) != true;
            BlockStatus written = staysHole ? BlockStatus.Ok : await local.WriteAsync(extent.Range.Offset, piece);
            if (written != BlockStatus.Ok)
            {
                return written;
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Runs while the primary is Suspended, because a late write-back could overwrite a degraded write.</summary>
    private async Task DrainWriteBacksAsync()
    {
        repairWrites.Hold();
        await repairWrites.DrainAsync();
        repairWrites.Release();
    }

    private void BeginRepair()
    {
        if (Volatile.Read(ref isRepairing) == 0)
        {
            Volatile.Write(ref repairAdvancedAt, time.GetTimestamp());
        }

        if (Interlocked.Exchange(ref isRepairing, 1) == 0)
        {
            tasks.Own(RepairUntilDoneAsync());
        }
    }

    private async Task RepairUntilDoneAsync()
    {
        try
        {
            do
            {
                await Task.Delay(RepairInterval, time, tasks.Closing);
                await TryRepairAllAsync();
            }
            while (outOfSync.ToRepair is { CountSet: > 0 });
        }
        catch (OperationCanceledException)
        {
            // Disposed.
            return;
        }

        Volatile.Write(ref isRepairing, 0);
        if (outOfSync.ToRepair is { CountSet: > 0 })
        {
            // A range was marked since the last check.
            BeginRepair();
        }
    }

    /// <summary>
    /// One failed write makes all hot extents suspect, and a successful flush shows that they have lost nothing. The failed ranges are
    /// written first, because ext4 can answer a flush without writing anything once it is read-only.
    /// </summary>
    private async Task TryRepairAllAsync()
    {
        await TryRepairAsync(outOfSync.Damaged);
        long marks = outOfSync.Marks;
        if (outOfSync.Damaged is { CountSet: > 0 } || HasAllContent)
        {
            return;
        }

        if (await quorum.LocalCalls.WaitAsync(local.FlushAsync()) == BlockStatus.Ok && !HasFailedFlush)
        {
            outOfSync.ClearSuspected(marks);
        }
        else
        {
            await TryRepairAsync(outOfSync.ToRepair);
        }
    }

    private async Task TryRepairAsync(DirtyBitmap? grains)
    {
        foreach (BlockRange range in grains?.SetRanges().ToList() ?? [])
        {
            for (long offset = range.Offset; offset < range.End; offset += RepairPieceBytes)
            {
                for (int left = awaitedPages.Reader.Count; left > 0 && awaitedPages.Reader.TryRead(out BlockRange page); left--)
                {
                    await TryRepairAsync(page);
                }

                if (!await TryRepairAsync(BlockRange.FromTo(offset, Math.Min(offset + RepairPieceBytes, range.End))))
                {
                    await Task.Delay(RepairInterval, time, tasks.Closing);
                }
            }
        }
    }

    private async Task<bool> TryRepairAsync(BlockRange piece)
    {
        using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)piece.Length, tasks.Closing);
        await gate.EnterAsync();
        try
        {
            using RangeLock.Held held = await inFlight.AcquireAsync(piece);
            if (outOfSync.ToRepair?.IsAnySet(piece) != true && outOfSync.Damaged?.IsAnySet(piece) != true)
            {
                return true;
            }

            if (CompleteSecondary is not { } remote || !await TryMakeEqualAsync(remote, piece, buffer.Memory))
            {
                return false;
            }

            NoteRepaired(piece);
            return true;
        }
        finally
        {
            gate.Exit();
        }
    }

    private void NoteRepaired(BlockRange range)
    {
        outOfSync.Repaired(range);
        if (!IsRepairStuck)
        {
            rejectedPiece = null;
            Volatile.Write(ref repairAdvancedAt, time.GetTimestamp());
        }
    }

    private async Task<bool> TryMakeEqualAsync(IReplicationLink remote, BlockRange piece, Memory<byte> buffer)
    {
        BlockStatus read = await remote.ReadAsync(piece.Offset, buffer);
        if (read != BlockStatus.Ok)
        {
            // A secondary that cannot deliver the content is no better than this disk, and must not cause a switchover.
            Volatile.Write(ref repairAdvancedAt, time.GetTimestamp());
        }

        if (read != BlockStatus.IoError || Condition.Loss >= LossLevel.LostCache || remote != CompleteSecondary || remote.Lost.IsCompleted)
        {
            bool isWritten = read == BlockStatus.Ok && await WriteBackAsync(piece.Offset, buffer);
            if (read == BlockStatus.Ok && !isWritten && !IsRepairStuck)
            {
                rejectedPiece = piece;
            }

            return isWritten;
        }

        // The secondary has a bad sector. If this disk completes a flush, it has lost nothing, and the guest knows of its failed write.
        try
        {
            await using IBlockDevice? repairs = await remote.OpenRepairsAsync(CancellationToken.None);
            await RepairSecondaryAsync(remote, repairs ?? remote, piece);
            return true;
        }
        catch (ReplicationException)
        {
            return false;
        }
    }
}
