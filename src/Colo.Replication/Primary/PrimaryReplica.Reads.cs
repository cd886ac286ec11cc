using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

// The guest's reads. Guests can queue more than a disk serves within the disk timeout, so only a few reads go to the disk at a time.
// The others wait here, where they do not make the disk look hung, and do not delay a flush or a resync.
public sealed partial class PrimaryReplica
{
    /// <summary>Twice a file's I/O threads, so that each thread finds its next read waiting.</summary>
    private const int ReadsInFlight = 16;

    /// <summary>A longer read is split, so that the bytes in flight have a limit too.</summary>
    private const int ReadPieceBytes = 512 << 10;

    private readonly SemaphoreSlim readSlots = new(ReadsInFlight);

    private bool IsLocalDiskCurrent => outOfSync is { LocalFailed: not { CountSet: > 0 }, InDoubt: null } && !OnlySecondaryIsComplete;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<BlockStatus> ReadAsync(GuestConnection guest, long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
        for (int at = 0; at < destination.Length && status == BlockStatus.Ok; at += ReadPieceBytes)
        {
            if (!await guest.TryTakeAsync(readSlots))
            {
                return BlockStatus.Shutdown;
            }

            try
            {
                Memory<byte> piece = destination.Slice(at, Math.Min(ReadPieceBytes, destination.Length - at));
                status = await ReadPieceAsync(guest, offsetBytes + at, piece);
            }
            catch (InvariantException bug)
            {
                return StopAfter(bug);
            }
            finally
            {
                readSlots.Release();
            }
        }

        return status;
    }

    internal async ValueTask<BlockStatus> GetExtentsAsync(
        GuestConnection guest, BlockRange range, IList<BlockExtent> extents, int maxExtents)
    {
        BlockStatus refused = this.CheckRead(range.Offset, range.Length);
        if (refused != BlockStatus.Ok)
        {
            return refused;
        }

        if (!await guest.TryTakeAsync(readSlots))
        {
            return BlockStatus.Shutdown;
        }

        try
        {
            return await ReadExtentsAsync(guest, range, extents, maxExtents);
        }
        catch (InvariantException bug)
        {
            return StopAfter(bug);
        }
        finally
        {
            readSlots.Release();
        }
    }

    private ValueTask<BlockStatus> ReadPieceAsync(GuestConnection guest, long offsetBytes, Memory<byte> destination)
    {
        if (serve.State is not (ServeState.Replicating or ServeState.Degraded) || serve.HoldsReads || !IsLocalDiskCurrent)
        {
            return ReadSlowAsync(guest, offsetBytes, destination);
        }

        ValueTask<BlockStatus> read = local.ReadAsync(offsetBytes, destination);
        if (!read.IsCompletedSuccessfully)
        {
            return FinishReadAsync(read, offsetBytes, destination);
        }

        BlockStatus status = read.Result;
        return status == BlockStatus.Ok ? new(status) : ReadRemoteAsync(status, offsetBytes, destination);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> FinishReadAsync(ValueTask<BlockStatus> read, long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = await quorum.LocalCalls.WaitAsync(read);
        return status == BlockStatus.Ok ? status : await ReadRemoteAsync(status, offsetBytes, destination);
    }

    /// <summary>
    /// A read that must wait for a state change, resync its range first, or go to the secondary. A failover must not change data that the
    /// guest has read.
    /// </summary>
    private async ValueTask<BlockStatus> ReadSlowAsync(GuestConnection guest, long offsetBytes, Memory<byte> destination)
    {
        BlockRange range = new(offsetBytes, destination.Length);
        while (true)
        {
            Task changed = serve.Changed;
            ServeState state = serve.State;
            if (state is ServeState.Fenced or ServeState.Closed || guest.HasEnded)
            {
                return BlockStatus.Shutdown;
            }

            if (serve.HoldsReads)
            {
                await guest.WaitAsync(changed);
                continue;
            }

            if (state != ServeState.Degraded && outOfSync.InDoubt is { } inDoubt && inDoubt.IsAnySet(range))
            {
                // A failover must not change what a guest has read. So both copies get the same bytes first.
                if (state != ServeState.Replicating || !await ResyncRangeAsync(range.ExpandTo(inDoubt.GrainBytes, local.LengthBytes)))
                {
                    await guest.WaitAsync(changed);
                }

                continue;
            }

            if (OnlySecondaryIsComplete || (state != ServeState.Degraded && outOfSync.LocalFailed?.IsAnySet(range) == true))
            {
                IReplicationLink? link = CompleteSecondary?.Link;
                BlockStatus read = link is null ? BlockStatus.Shutdown : await link.ReadAsync(offsetBytes, destination);
                if (read == BlockStatus.IoError
                    && await ReadRepair.ReadFromAnyAsync(CompletePeers.Skip(1), offsetBytes, destination) is not null)
                {
                    return BlockStatus.Ok;
                }

                if (read == BlockStatus.Ok || (link is { Lost.IsCompleted: false } && serve.State == ServeState.Replicating))
                {
                    return read;
                }

                await guest.WaitAsync(changed);
                continue;
            }

            BlockStatus status = await quorum.LocalCalls.WaitAsync(local.ReadAsync(offsetBytes, destination));
            return status == BlockStatus.Ok ? status : await ReadRemoteAsync(status, offsetBytes, destination);
        }
    }

    /// <summary>
    /// Reads from the secondary what the local disk cannot read, if the secondary is in sync. The answer is written back to the local disk,
    /// which makes the sector readable again.
    /// </summary>
    private async ValueTask<BlockStatus> ReadRemoteAsync(BlockStatus localStatus, long offsetBytes, Memory<byte> destination)
    {
        // Damage has its own report, which ends with the repair.
        BlockRange range = new(offsetBytes, destination.Length);
        if (disk.Checksums?.HasDamage(range) != true)
        {
            errors.Report(
                ReplicationError.PrimaryDisk,
                localStatus,
                $"a read of {destination.Length} bytes at {offsetBytes} of the primary disk: {localStatus}");
        }

        using Scope entered = await gate.EnterScopeAsync();
        return CompletePeers is [_, ..] complete && await TryReadEitherAsync(complete, range, destination) ? BlockStatus.Ok : localStatus;
    }

    /// <summary>Takes only the bad blocks from a secondary, because its other ones may be damaged too.</summary>
    private async Task<bool> TryReadEitherAsync(PeerReplica[] complete, BlockRange range, Memory<byte> destination)
    {
        BlockRange blocks = range.ExpandTo(ChecksumFormat.BlockBytes, LengthBytes);
        foreach (BlockRange block in blocks.Split(ChecksumFormat.BlockBytes))
        {
            BlockRange part = BlockRange.FromTo(Math.Max(block.Offset, range.Offset), Math.Min(block.End, range.End));
            Memory<byte> bytes = destination.Slice((int)(part.Offset - range.Offset), (int)part.Length);
            bool mayBeGood = block != blocks && !OnlySecondaryIsComplete && outOfSync.LocalFailed?.IsAnySet(part) != true;
            if (mayBeGood && await quorum.LocalCalls.WaitAsync(local.ReadAsync(part.Offset, bytes)) == BlockStatus.Ok)
            {
                continue;
            }

            if (await ReadRepair.ReadFromAnyAsync(complete, part.Offset, bytes) is null)
            {
                return false;
            }

            repair.RepairFailedRead(block);
        }

        return true;
    }

    private async ValueTask<BlockStatus> ReadExtentsAsync(
        GuestConnection guest, BlockRange range, IList<BlockExtent> extents, int maxExtents)
    {
        for (Task changed = serve.Changed; serve.HoldsReads && !guest.HasEnded; changed = serve.Changed)
        {
            await guest.WaitAsync(changed);
        }

        if (serve.IsOver || guest.HasEnded)
        {
            return BlockStatus.Shutdown;
        }

        if (IsLocalDiskCurrent)
        {
            return await quorum.LocalCalls.WaitAsync(local.GetExtentsAsync(range, extents, maxExtents));
        }

        // Report data, which is always valid. Reporting zeroes would reveal content that may still change.
        extents.Add(new(range, ExtentKind.Data));
        return BlockStatus.Ok;
    }
}
