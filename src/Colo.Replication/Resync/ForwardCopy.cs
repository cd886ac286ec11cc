using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Copies the primary's content to a peer that cannot be promoted meanwhile, and saves its progress.</summary>
internal sealed class ForwardCopy(Resyncs owner, PeerReplica peer, IPeerOwner primary, bool freesSpaceFirst) : Resync(owner, peer)
{
    /// <summary>A chunk with many holes is copied in parts of so many writes, so that it cannot exceed the flush window.</summary>
    private const int PiecesPerPart = 8;

    /// <summary>Limits the range that is locked while a hole of both disks is punched.</summary>
    private const long MaxPunchBytes = 1 << 30;

    private const int ReadsOfBadSector = 3;
    private const int MaxBadSectors = 1024;

    /// <summary>The next window is sent during a flush, so a guest's flush may wait for two. Half of the timeout is a margin.</summary>
    private readonly FlushWindow window =
        new(owner.Context.Options.ResyncChunkBytes, owner.Context.Options.ResyncSettleBytes, owner.Context.Options.PeerTimeout / 4);

    private readonly SemaphoreSlim flushing = new(1);
    private readonly Lock batching = new();
    private readonly Dictionary<long, int> failedReads = [];
    private bool hasBadSector;
    private List<BlockRange> copied = [];
    private Moment lastCopied;
    private long copiedBytes;
    private WriteTotal unflushed;

    private bool IsBatchFull
    {
        get
        {
            lock (batching)
            {
                return copiedBytes >= Options.ResyncSettleBytes || window.IsFilledBy(unflushed);
            }
        }
    }

    /// <summary>Frees space on the secondary before any data is copied. Clears no bits, so the copy visits these holes again.</summary>
    protected override async Task BeginAsync()
    {
        CommonHoles holes = NewHoleSearch();
        for (long from = 0; freesSpaceFirst && Continues && ToCopy.TryFindSet(from, out BlockRange chunk, Options.ResyncChunkBytes);)
        {
            // Preallocated space looks like a hole, so it is punched too.
            chunk = await FindHoleAsync(holes, chunk, MaxPunchBytes) ?? chunk;
            await PunchHolesAsync(chunk);
            from = chunk.End;
        }
    }

    protected override async ValueTask<BlockRange?> CopyLockedAsync(BlockRange range, bool findsHoles)
    {
        Tasks.Assert(!Peer.IsComplete, "a resync overwrites only a copy that is incomplete");

        // Even small holes stay holes. Otherwise the copy could need more space than its source, and never complete.
        List<BlockExtent> pieces = [];
        if (!findsHoles || await Disk.Device.GetWholeBlocksAsync(range, pieces, PiecesPerPart) != BlockStatus.Ok || pieces.Count == 0)
        {
            pieces = [new(range, ExtentKind.Data)];
        }

        foreach (BlockExtent piece in pieces)
        {
            bool isHole = (piece.Kind & ExtentKind.Zero) != 0;
            if (!await (isHole ? SendZeroesAsync(piece.Range) : CopyAsync(piece.Range, Options.ResyncChunkBytes)))
            {
                return null;
            }
        }

        return BlockRange.FromTo(pieces[0].Range.Offset, pieces[^1].Range.End);
    }

    /// <summary>The range keeps its marks until the flushes of the next batch.</summary>
    protected override void NoteEqual(BlockRange range, long weightBytes)
    {
        lock (batching)
        {
            copied.Add(range);
            copiedBytes += weightBytes;
            lastCopied = Disk.NowWith(Peer);
        }
    }

    protected override void NoteSent(int dataBytes)
    {
        lock (batching)
        {
            unflushed = unflushed.Add(dataBytes);
        }
    }

    /// <summary>Clears the bits of copied chunks in batches, after a flush of both disks that started after their copy.</summary>
    protected override async ValueTask SettleAsync()
    {
        // The chunks were read from the page cache. Without the local flush, a power loss would revert them on this disk only.
        if (IsBatchFull && await FlushBatchAsync() is ({ Count: > 0 } batch, var end)
            && await Disk.Flushes.FlushAsync() == BlockStatus.Ok && await primary.TryStoreSyncPointAsync(Peer))
        {
            Tasks.Assert(end.IsSettled, "a dirty bit is cleared only after a flush of both disks and a sync point");
            if (Peer.ResyncedFrom is null)
            {
                Disk.Lineage.Copied(Peer.Number, batch);
            }
            else
            {
                // If a further peer fails, its absence gets a bitmap of its own.
                batch.ForEach(range => ToCopy.Clear(range));
            }
        }
    }

    /// <summary>Waits for the flush of the former batch first, which limits the unflushed data on the secondary.</summary>
    /// <returns>The flushed chunks. Null after a failure, or if another worker has taken them.</returns>
    private async ValueTask<(List<BlockRange> Chunks, Moment End)?> FlushBatchAsync()
    {
        using Scope turn = await flushing.LockAsync(CancellationToken.None);
        (List<BlockRange>, Moment) batch;
        WriteTotal written;
        lock (batching)
        {
            if (Failure is not null || !IsBatchFull)
            {
                return null;
            }

            (batch, copied, copiedBytes, written, unflushed) = ((copied, lastCopied), [], 0, unflushed, default);
        }

        long began = Time.GetTimestamp();
        BlockStatus flushed = await Peer.Flushes.FlushAsync();
        if (flushed != BlockStatus.Ok)
        {
            HasFailedFlush = true;
            Fail(flushed, $"a flush of the secondary during the copy: {flushed}");
            return null;
        }

        lock (batching)
        {
            window.Flushed(written, Time.GetElapsedTime(began));
        }

        return batch;
    }

    private async ValueTask PunchHolesAsync(BlockRange chunk)
    {
        using OwnDisk.Locked locked = await Disk.LockAsync(chunk);
        List<BlockExtent> pieces = [];
        bool isKnown = await Disk.Device.GetWholeBlocksAsync(chunk, pieces) == BlockStatus.Ok;
        foreach (BlockExtent hole in pieces.Where(piece => isKnown && (piece.Kind & ExtentKind.Zero) != 0))
        {
            if (Peer.Stopped.IsCancellationRequested || !await SendZeroesAsync(hole.Range))
            {
                return;
            }
        }
    }

    private async ValueTask<bool> CopyAsync(BlockRange range, int pieceBytes)
    {
        foreach (BlockRange piece in range.Split(pieceBytes))
        {
            using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)piece.Length, CancellationToken.None);
            BlockStatus read = await Disk.Device.ReadAsync(piece.Offset, buffer.Memory);
            if (read != BlockStatus.Ok && !Peer.IsBound && primary.CompletePeers is [var inSync, ..])
            {
                read = await inSync.Calls.WaitAsync(inSync.Link.ReadAsync(piece.Offset, buffer.Memory));
            }

            if (!(read == BlockStatus.Ok ? await SendAsync(piece.Offset, buffer.Memory)
                : piece.Length > GrainBytes ? await CopyAsync(piece, GrainBytes)
                : await CopyUnreadableAsync(piece, read, buffer.Memory)))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>The peer may have the only good copy. Otherwise it gets the block as damaged, so that the resync can end.</summary>
    private async ValueTask<bool> CopyUnreadableAsync(BlockRange block, BlockStatus read, Memory<byte> buffer)
    {
        if (read != BlockStatus.IoError || Disk.Checksums is not { } checksums)
        {
            return CannotRead(block, read);
        }

        Tasks.Assert(block.Offset % GrainBytes == 0 && block.Length == GrainBytes, "a resync restores or marks exactly one block");
        if (await Peer.Calls.WaitAsync(Peer.Link.ReadAsync(block.Offset, buffer)) == BlockStatus.Ok
            && await checksums.RestoreAsync(block, buffer))
        {
            // The block may have newer content on top, such as a deferred write. So it is read again.
            return await Disk.Device.ReadAsync(block.Offset, buffer) == BlockStatus.Ok
                ? await SendAsync(block.Offset, buffer)
                : CannotRead(block, read);
        }

        return ((checksums.HasDamage(block) || IsBadSector(block)) && await TryMarkDamagedAsync(block, buffer)) || CannotRead(block, read);
    }

    /// <summary>An error may pass, and a disk that fails everywhere must not spoil the peer.</summary>
    private bool IsBadSector(BlockRange block)
    {
        lock (failedReads)
        {
            hasBadSector |= (failedReads[block.Offset] = failedReads.GetValueOrDefault(block.Offset) + 1) >= ReadsOfBadSector;
            return hasBadSector && failedReads.Count <= MaxBadSectors;
        }
    }

    private async ValueTask<bool> TryMarkDamagedAsync(BlockRange block, Memory<byte> buffer)
    {
        try
        {
            await using IBlockDevice? damage = await Peer.Link.OpenDamageAsync(Peer.Stopped);
            buffer.Span.Clear();
            return damage is not null && await SendAsync(block.Offset, buffer, damage);
        }
        catch (Exception e) when (e is IOException or ReplicationException or OperationCanceledException)
        {
            return false;
        }
    }

    private bool CannotRead(BlockRange piece, BlockStatus read)
    {
        string message =
            $"{piece.Length} bytes at offset {piece.Offset} of the primary's disk cannot be read ({read}), and no copy is in sync";
        Disk.ReportError(read, message);
        NoteUnreadable(
            $"{message}. To complete the second copy, write to this place in the guest (restore the file that it belongs to), "
            + "or repair the disk. If the disk works again, stop the agent, and unmount and mount the pool");
        return false;
    }
}
