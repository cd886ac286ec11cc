using System.Threading.Channels;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Copies back from the secondary what the local disk failed to write or to read. Until that has succeeded, only the secondary has this
/// content, so it must not be detached.
/// </summary>
internal sealed class ReadRepair(PrimaryContext context, OwnDisk disk, IPeerOwner primary, WritePacer pacer)
{
    private const int RepairPieceBytes = 1 << 20;
    private const int BlockBytes = ChecksumFormat.BlockBytes;

    /// <summary>Pause before the first attempt and after each failed one: the disk has just failed.</summary>
    public static readonly TimeSpan RepairInterval = TimeSpan.FromSeconds(1);

    private readonly TimeProvider time = context.Time;
    private readonly OwnedTasks tasks = context.Tasks;
    private readonly PrimaryState serve = context.Serve;
    private readonly OutOfSyncRegions outOfSync = disk.OutOfSync;
    private readonly RequestGate repairWrites = new();
    private readonly FailureStreak failedWrites = new(context.Time, PendingCalls.DiskTimeout);

    /// <summary>Pages that are repaired first, because a guest waits for them. If one does not fit, the next attempt adds it.</summary>
    private readonly Channel<BlockRange> awaitedPages = Channel.CreateBounded<BlockRange>(2 * OwnDisk.UncachedWritesInFlight);
    private int isRepairing;
    private long repairAdvancedAt;

    /// <summary>A piece that the local disk has rejected. Only the repair's task uses it.</summary>
    private BlockRange? rejectedPiece;

    /// <summary>Called when the local disk lacks a range that the secondary has.</summary>
    public required Action FailedLocally { private get; init; }

    /// <summary>In a pool that gains a little space now and then, each repair succeeds while the guest keeps failing.</summary>
    public bool DiskKeepsFailing => failedWrites.IsPersistent;

    public bool IsOverdue =>
        outOfSync.LocalFailed is { CountSet: > 0 } && Volatile.Read(ref isRepairing) == 1
        && time.GetElapsedTime(Volatile.Read(ref repairAdvancedAt)) >= PendingCalls.DiskTimeout;

    /// <summary>Other pieces do not count as progress then. A hole or an allocated block can be repaired even in a full pool.</summary>
    private bool IsRepairStuck => rejectedPiece is { } piece && outOfSync.LocalFailed?.IsAnySet(piece) == true;

    /// <summary>Returns the first peer that can read the range, or null.</summary>
    public static async Task<PeerReplica?> ReadFromAnyAsync(IEnumerable<PeerReplica> peers, long offsetBytes, Memory<byte> destination)
    {
        foreach (PeerReplica peer in peers)
        {
            if (await peer.Link.ReadAsync(offsetBytes, destination) == BlockStatus.Ok)
            {
                return peer;
            }
        }

        return null;
    }

    /// <summary>
    /// The local disk failed a write or flush, and the secondary did not. Linux may have dropped dirty pages and would then read older
    /// content. So the guest reads all recently written extents from the secondary until read repair has ruled that out. Nothing is
    /// copied from the failed disk.
    /// </summary>
    public void RepairRecentWrites(QuorumRequest failed)
    {
        if (failed.Kind != RequestKind.Flush)
        {
            if (failed.Local == BlockStatus.NoSpace && (failed.Flags & RequestFlags.MayUnmap) == 0)
            {
                outOfSync.MarkNeedsSpace(failed.Range);
            }

            failedWrites.Add();
            RepairFailedWrite(failed.Range);
            RepairPartialPagesFirst(failed.Range);
        }

        // A full disk has lost nothing.
        if (failed.Local == BlockStatus.NoSpace)
        {
            return;
        }

        foreach (int extent in disk.Lineage.Activity.HotOrCooling())
        {
            // Linux reports a loss to one flush only, so the success of a later one proves nothing.
            Action<BlockRange> mark = failed.Kind == RequestKind.Flush ? outOfSync.MarkLocalFailed : outOfSync.MarkSuspected;
            mark(ActivityLog.RangeOf(extent, disk.Device.LengthBytes));
            BeginRepair();
        }

        disk.Lineage.Journal.AddWholeDisk();
    }

    /// <summary>Only the secondary has this range. The guest reads it from there until it has been written back.</summary>
    public void RepairFailedWrite(BlockRange range)
    {
        outOfSync.MarkLocalFailed(range);
        FailedLocally();
        BeginRepair();
    }

    /// <summary>Linux must read a page to change a part of it. With a bad sector, that fails until the whole page is written.</summary>
    private void RepairPartialPagesFirst(BlockRange failed)
    {
        const int PageBytes = DirtyEstimate.PageBytes;
        foreach (long edge in new[] { failed.Offset, failed.End }.Where(edge => edge % PageBytes != 0))
        {
            long page = edge - (edge % PageBytes);
            awaitedPages.Writer.TryWrite(BlockRange.FromTo(page, Math.Min(page + PageBytes, disk.Device.LengthBytes)));
        }
    }

    /// <summary>The caller must be in the gate, so that no other secondary is attached meanwhile.</summary>
    public void RepairFailedRead(BlockRange range)
    {
        outOfSync.MarkUnreadable(range);
        BeginRepair();
    }

    /// <summary>False if no copy gets the whole block. The write would be unreadable, and leave no checksum to find the rest.</summary>
    public bool TryRepairPartlyWritten(BlockRange damagedBlock)
    {
        if (primary.CompletePeers is [])
        {
            return false;
        }

        RepairFailedRead(damagedBlock);
        return true;
    }

    /// <summary>
    /// Writes the secondary's content to the local disk. The caller must have entered the gate before it read that content.
    /// </summary>
    /// <returns>False if a disk failed or the secondary is lost. In the latter case the guest may have written newer data.</returns>
    public async ValueTask<bool> WriteBackAsync(PeerReplica source, long offsetBytes, ReadOnlyMemory<byte> content)
    {
        tasks.Assert(disk.IsLocked(new(offsetBytes, content.Length)), "a copy from the secondary cannot overwrite a newer write");
        await pacer.AdmitAsync(new(offsetBytes, content.Length));

        // After a failed writeback the secondary returns older content, and only a flush reveals that.
        Moment read = disk.NowWith(source);
        BlockStatus flushed = primary.CompletePeers.Contains(source) ? await source.FlushAsync() : BlockStatus.Shutdown;
        if (flushed != BlockStatus.Ok)
        {
            primary.PeerFailed(source, $"a flush before a copy from the secondary failed: {flushed}", flushed, isFlush: true);
            return false;
        }

        tasks.Assert(read.IsFlushedOnPeer, "the secondary is flushed after a block is read from it, before that is copied");
        if (!repairWrites.TryEnter())
        {
            return false;
        }

        using Scope entered = new(repairWrites, static gate => ((RequestGate)gate).Exit());
        return serve.State == ServeState.Replicating
            && await disk.Watched.WaitAsync(WriteAroundHolesAsync(offsetBytes, content)) == BlockStatus.Ok;
    }

    /// <summary>A repair can cover the whole activity log. Writing zeroes into its holes could fill the pool.</summary>
    /// <remarks>Zeroes that a guest could not write are written. Otherwise the repair would succeed while the guest still fails.</remarks>
    private async ValueTask<BlockStatus> WriteAroundHolesAsync(long offsetBytes, ReadOnlyMemory<byte> content)
    {
        List<BlockExtent> extents = [];
        if (await disk.Device.GetWholeBlocksAsync(new(offsetBytes, content.Length), extents) != BlockStatus.Ok
            || extents.Sum(extent => extent.Range.Length) != content.Length)
        {
            return await disk.Device.WriteAsync(offsetBytes, content);
        }

        foreach (BlockExtent extent in extents)
        {
            ReadOnlyMemory<byte> piece = content.Slice((int)(extent.Range.Offset - offsetBytes), (int)extent.Range.Length);
            bool staysHole = (extent.Kind & ExtentKind.Zero) != 0 && piece.Span.IsAllZero()
                && outOfSync.NeedsSpace?.IsAnySet(extent.Range) != true;
            BlockStatus written = staysHole ? BlockStatus.Ok : await disk.Device.WriteAsync(extent.Range.Offset, piece);
            if (written != BlockStatus.Ok)
            {
                return written;
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Runs while the primary is Suspended, because a late write-back could overwrite a degraded write.</summary>
    public async Task DrainWriteBacksAsync()
    {
        tasks.Assert(serve.State == ServeState.Suspended || serve.IsOver, "the last write-back ends before the first degraded write");
        using Scope held = repairWrites.HoldScope();
        await repairWrites.DrainAsync();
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
        do
        {
            await Task.Delay(RepairInterval, time, tasks.Closing);
            await TryRepairAllAsync();
        }
        while (outOfSync.ToRepair is { CountSet: > 0 });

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
        if (outOfSync.Damaged is { CountSet: > 0 } || outOfSync.HasAllContent)
        {
            return;
        }

        if (await disk.Watched.WaitAsync(disk.Device.FlushAsync()) == BlockStatus.Ok && !disk.HasFailedFlush)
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
            foreach (BlockRange piece in range.Split(RepairPieceBytes))
            {
                for (int left = awaitedPages.Reader.Count; left > 0 && awaitedPages.Reader.TryRead(out BlockRange page); left--)
                {
                    await TryRepairAsync(page);
                }

                if (!await TryRepairAsync(piece))
                {
                    await Task.Delay(RepairInterval, time, tasks.Closing);
                }
            }
        }
    }

    private async Task<bool> TryRepairAsync(BlockRange piece)
    {
        using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)piece.Length, tasks.Closing);
        using OwnDisk.Locked locked = await disk.LockAsync(piece);
        if (outOfSync.ToRepair?.IsAnySet(piece) != true && outOfSync.Damaged?.IsAnySet(piece) != true)
        {
            return true;
        }

        if (primary.CompletePeers is not [var remote, ..] || !await TryMakeEqualAsync(remote, piece, buffer.Memory))
        {
            return false;
        }

        NoteRepaired(piece);
        return true;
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

    private async Task<bool> TryMakeEqualAsync(PeerReplica remote, BlockRange piece, Memory<byte> buffer)
    {
        BlockStatus read = await remote.Link.ReadAsync(piece.Offset, buffer);
        if (read == BlockStatus.IoError
            && await ReadFromAnyAsync(primary.CompletePeers.Except([remote]), piece.Offset, buffer) is { } other)
        {
            (remote, read) = (other, BlockStatus.Ok);
        }

        if (read != BlockStatus.Ok)
        {
            // A secondary that cannot deliver the content is no better than this disk, and must not cause a switchover.
            Volatile.Write(ref repairAdvancedAt, time.GetTimestamp());
        }

        if (read != BlockStatus.IoError || disk.Condition.Loss >= LossLevel.LostCache || !primary.CompletePeers.Contains(remote)
            || remote.Link.Lost.IsCompleted)
        {
            bool isWritten = read == BlockStatus.Ok && await WriteBackAsync(remote, piece.Offset, buffer);
            if (read == BlockStatus.Ok && !isWritten && !IsRepairStuck)
            {
                rejectedPiece = piece;
            }

            return isWritten;
        }

        if (piece.Length > BlockBytes && await disk.Watched.WaitAsync(disk.Device.ReadAsync(piece.Offset, buffer)) == BlockStatus.IoError)
        {
            // Both disks have a bad block, maybe not the same one.
            bool isEqual = true;
            foreach (BlockRange block in piece.Split(BlockBytes))
            {
                bool isRepaired = await TryMakeEqualAsync(remote, block, buffer[..(int)block.Length]);
                outOfSync.Repaired(isRepaired ? block : default);
                isEqual &= isRepaired;
            }

            return isEqual;
        }

        // The secondary has a bad sector. If this disk completes a flush, it has lost nothing, and the guest knows of its failed write.
        try
        {
            await using IBlockDevice? repairs = await remote.Link.OpenRepairsAsync(CancellationToken.None);
            await RepairSecondaryAsync(remote, repairs ?? remote.Link, piece);
            return true;
        }
        catch (ReplicationException)
        {
            // If this copy is damaged too, the secondary has nothing that it lacks. It must not be kept from leaving.
            return piece.Length <= BlockBytes && disk.Checksums?.HasDamage(piece) == true;
        }
    }

    /// <param name="target">Gets the write. It is the link, or a second connection to the same disk.</param>
    public async Task RepairSecondaryAsync(PeerReplica peer, IBlockDevice target, BlockRange block)
    {
        tasks.Assert(disk.IsLocked(block), "a repair of the secondary cannot overwrite a newer write");
        using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)block.Length);
        BlockStatus read = await disk.Watched.WaitAsync(disk.Device.ReadAsync(block.Offset, buffer.Memory));
        if (read != BlockStatus.Ok)
        {
            throw Failed($"reading {block} of the primary disk", read);
        }

        // Linux returns older content after a failed writeback, and reports that only to a flush. The secondary has the right data then.
        Moment wasRead = disk.NowWith(peer);
        BlockStatus flushed = await disk.Watched.WaitAsync(disk.Flushes.FlushAsync());
        if (flushed != BlockStatus.Ok)
        {
            throw Failed("flushing the primary disk", flushed);
        }

        tasks.Assert(wasRead.IsFlushedHere, "the primary's disk is flushed after a block is read from it, before that is copied");
        string what = $"copying {block} to {peer.Link.PeerNode}";

        // The second connection may outlive the link. It must not carry a write of the degraded primary.
        bool isDetached = peer.Link.Lost.IsCompleted || peer.IsGone;
        BlockStatus sent = isDetached ? BlockStatus.Shutdown : await SendAsync(peer, target, block, buffer, what);

        // The activity log covers only guest writes, so the secondary could lose an unflushed repair unnoticed.
        Moment wasSent = disk.NowWith(peer);
        sent = sent == BlockStatus.Ok ? await peer.FlushAsync() : sent;
        if (sent == BlockStatus.Ok)
        {
            tasks.Assert(wasSent.IsFlushedOnPeer, "a repair of the secondary is durable before its range is unlocked");
            return;
        }

        // A secondary that is known to differ is not in sync. The caller keeps the range until the map of changed blocks has it, so that
        // the next resync copies it.
        primary.PeerFailed(peer, $"verify: {what}: {sent}", sent, isFlush: true);
        peer.IsAwaited = true;
        serve.Demand();
        await (peer.State == PeerState.Leaving ? peer.Excused.Task : Task.CompletedTask);
        await UntilNotSuspendedAsync();
        throw Failed(what, sent);
    }

    private async Task<BlockStatus> SendAsync(PeerReplica peer, IBlockDevice target, BlockRange block, PooledBuffer content, string what)
    {
        Task<BlockStatus> sent = (content.Span.IsAllZero()
            ? ZeroFallback.WriteZeroesAsync(target, block, RequestFlags.MayUnmap)
            : target.WriteAsync(block.Offset, content.Memory)).AsTask();
        if (await peer.WaitAsync(sent) is { } status)
        {
            return status;
        }

        // Guest writes to the block wait for this one. It ends when its connection is closed. The degrade closes the link.
        primary.PeerFailed(
            peer, $"verify: {what} has not been answered for {context.Options.PeerTimeout.TotalSeconds:0} s", BlockStatus.IoError);
        await (ReferenceEquals(target, peer.Link) ? ValueTask.CompletedTask : target.DisposeAsync());
        await sent;
        return BlockStatus.Shutdown;
    }

    private async Task UntilNotSuspendedAsync()
    {
        Task changed = serve.Changed;
        while (serve.State == ServeState.Suspended)
        {
            await changed;
            changed = serve.Changed;
        }
    }

    private static ReplicationException Failed(string what, BlockStatus status) => new(ReplicationFault.Failed, $"{what} failed: {status}");
}
