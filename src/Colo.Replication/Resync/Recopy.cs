using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Copies from the secondary, which stays InSync. After a crash of the primary it has every acknowledged write. The primary's disk may have
/// lost some with its machine.
/// </summary>
internal sealed class Recopy(Resyncs owner, PeerReplica peer, ReadRepair repair, Reopening reopening) : Resync(owner, peer)
{
    private readonly PrimaryState serve = owner.Context.Serve;
    private readonly bool isRecoveringLostCache = owner.Disk.Lineage.Record.MayMissWrites;

    /// <summary>Neither a recent write nor a lost cache explains a difference, and no checksum rules out damage on the secondary.</summary>
    private readonly bool savesLosers =
        owner.Disk.Lineage is { Record.MayMissWrites: false, Journal.NamesWholeDisk: true } && !peer.ChecksAllData;
    private BlockRange? unrecovered;

    /// <summary>Fetches a range that a guest waits for.</summary>
    public async ValueTask<bool> CopyAsync(BlockRange range) => await CopyPartAsync(range, findsHoles: false) is not null;

    protected override async ValueTask<BlockRange?> CopyLockedAsync(BlockRange range, bool findsHoles)
    {
        Tasks.Assert(Peer.IsComplete || Peer.IsGone, "a recopy reads only from a copy that has every write");
        if (!await FetchAsync(range, Options.ResyncChunkBytes))
        {
            return null;
        }

        ToCopy.Clear(range);
        return range;
    }

    protected override void NoteEqual(BlockRange range, long weightBytes) => ToCopy.Clear(range);

    protected override void EndPass()
    {
        if (unrecovered is { } lost)
        {
            if (Continues && !Peer.Link.Lost.IsCompleted)
            {
                // All but the secondary's unreadable sectors are fetched. One more attempt is enough for those.
                reopening.AllowOnlyOne();
            }

            Fail(BlockStatus.IoError, $"reading {lost} of the secondary disk: {BlockStatus.IoError}");
        }

        Tasks.Assert(!Continues || ToCopy.CountSet == 0, "a complete recopy leaves nothing in doubt");
    }

    private async ValueTask<bool> FetchAsync(BlockRange range, int pieceBytes)
    {
        foreach (BlockRange piece in range.Split(pieceBytes))
        {
            if (!await FetchPieceAsync(piece))
            {
                return false;
            }
        }

        return true;
    }

    private async ValueTask<bool> FetchPieceAsync(BlockRange piece)
    {
        int length = (int)piece.Length;
        BlockStatus read;
        using (PooledBuffer both = await BufferPool.Shared.RentAsync(2 * length, CancellationToken.None))
        {
            (Memory<byte> theirs, Memory<byte> ours) = (both.Memory[..length], both.Memory[length..]);
            read = await Peer.Calls.WaitAsync(Peer.Link.ReadAsync(piece.Offset, theirs));
            if (read == BlockStatus.Ok)
            {
                NoteTransfer(length);
                bool isRead = await Disk.Watched.WaitAsync(Disk.Device.ReadAsync(piece.Offset, ours)) == BlockStatus.Ok;
                bool isEqual = isRead && ours.Span.SequenceEqual(theirs.Span);
                await (savesLosers && !isEqual ? SaveLosersAsync(piece, theirs, ours, isRead) : default);
                if (!isEqual && !await repair.WriteBackAsync(Peer, piece.Offset, theirs))
                {
                    repair.RepairFailedWrite(piece);
                    return serve.State == ServeState.Replicating;
                }

                return true;
            }
        }

        if (read != BlockStatus.IoError || Peer.Link.Lost.IsCompleted)
        {
            return Fail(read, $"reading {piece} of the secondary disk: {read}");
        }

        if (isRecoveringLostCache && length <= GrainBytes)
        {
            // This disk may lack the content. The copy fails at its end, so that everything else is recovered.
            Disk.OutOfSync.MarkLocalFailed(piece);
            unrecovered = piece;
            return true;
        }

        // The secondary has an unreadable sector. Nothing shows that this disk has lost a write, and writing the sector repairs it.
        return length > GrainBytes ? await FetchAsync(piece, GrainBytes) : await RepairGrainAsync(piece);
    }

    /// <summary>If they cannot be saved, the secondary's content still counts, because only it is sure to have every write.</summary>
    private async ValueTask SaveLosersAsync(BlockRange piece, Memory<byte> theirs, Memory<byte> ours, bool isRead)
    {
        for (int at = 0; !isRead && at < ours.Length; at += GrainBytes)
        {
            Memory<byte> block = ours.Slice(at, GrainBytes);
            if (await Disk.Watched.WaitAsync(Disk.Device.ReadAsync(piece.Offset + at, block)) != BlockStatus.Ok)
            {
                // A block that is known to be damaged is not worth saving.
                theirs.Slice(at, GrainBytes).CopyTo(block);
            }
        }

        if (Disk.DifferencesAt(piece.Offset, theirs.ToArray(), ours.ToArray()) is { Length: > 0 } blocks)
        {
            await Disk.Watched.WaitAsync(Options.SavedBlocks.AddAsync(blocks));
        }
    }

    /// <summary>An ordinary write would fail, because a secondary with a checkpoint reads the old content first.</summary>
    private async ValueTask<bool> RepairGrainAsync(BlockRange grain)
    {
        try
        {
            await using IBlockDevice? repairs = await Peer.Link.OpenRepairsAsync(Peer.Stopped);
            using PooledBuffer buffer = await BufferPool.Shared.RentAsync((int)grain.Length, CancellationToken.None);

            // If neither disk can read this sector, the guest's reads of it fail until it is written.
            return await Disk.Device.ReadAsync(grain.Offset, buffer.Memory) != BlockStatus.Ok
                || await SendAsync(grain.Offset, buffer.Memory, repairs);
        }
        catch (Exception e) when (e is IOException or ReplicationException or OperationCanceledException)
        {
            return Fail(BlockStatus.IoError, $"repairing {grain} of the secondary disk: {e.Message}");
        }
    }
}
