using Colo.Blocks;

namespace Colo.Replication;

// A few small requests can zero gigabytes. The secondary may have to save all of that data first, which would exceed the peer timeout.
// So the primary forwards only a few pieces at a time.
public sealed partial class PrimaryReplica
{
    /// <summary>All such requests in flight cover only a megabyte.</summary>
    private const int SmallZeroBytes = 64 << 10;

    /// <summary>Together, the pieces in flight are as large as the two smallest windows of the <see cref="WritePacer"/>.</summary>
    private const int ZeroPieceBytes = 4 << 20;
    private const int ZeroPiecesInFlight = 2;

    /// <summary>Limits the range that one request locks, also if it is a hole.</summary>
    private const long ZeroPartBytes = 256 << 20;

    private readonly SemaphoreSlim zeroSlots = new(ZeroPiecesInFlight);

    /// <summary>Most zero requests cost a flush nothing. So they must not widen the window of writes, and their own stays small.</summary>
    private readonly WritePacer zeroPacer;

    private async ValueTask<BlockStatus> ZeroAsync(GuestConnection guest, BlockRange range, RequestFlags flags)
    {
        // Each end of the range can dirty a page or split an extent.
        if (!await TryAdmitAsync(zeroPacer, guest, range.Offset, 1) || !await TryAdmitAsync(zeroPacer, guest, range.End - 1, 1))
        {
            return BlockStatus.Shutdown;
        }

        pacer.NoteDiscard();
        return await (range.Length <= SmallZeroBytes
            ? WriteInSlotAsync(uncachedWriteSlots, guest, RequestKind.Zero, range, default, flags)
            : ZeroPartsAsync(guest, range, flags));
    }

    private async ValueTask<BlockStatus> ZeroPartsAsync(GuestConnection guest, BlockRange range, RequestFlags flags)
    {
        BlockStatus status = BlockStatus.Ok;
        for (long at = range.Offset; at < range.End && status == BlockStatus.Ok; at += ZeroPartBytes)
        {
            BlockRange part = BlockRange.FromTo(at, Math.Min(at + ZeroPartBytes, range.End));
            bool isHole = part.Length > ZeroPieceBytes && await IsHoleAsync(guest, part);
            if (isHole && flags == RequestFlags.MayUnmap && serve.State == ServeState.Degraded)
            {
                // The other copy has zeroes there too, or the range is marked already. So fstrim does not lengthen the resync.
                continue;
            }

            // With a snapshot, the local disk saves the data too.
            bool savesNothing = serve.State == ServeState.Degraded && options.Disk is not LayeredDisk { SavesOldContent: true };
            status = savesNothing || serve.IsOver || (isHole && IsRecordedInSync)
                ? await WriteInSlotAsync(uncachedWriteSlots, guest, RequestKind.Zero, part, default, flags)
                : await ZeroPiecesAsync(guest, part, flags);
        }

        return status;
    }

    private async ValueTask<bool> IsHoleAsync(GuestConnection guest, BlockRange range)
    {
        List<BlockExtent> extents = [];
        return await GetExtentsAsync(guest, range, extents, maxExtents: 1) == BlockStatus.Ok
            && extents is [var first] && first.Range == range && (first.Kind & ExtentKind.Zero) != 0;
    }

    private async ValueTask<BlockStatus> ZeroPiecesAsync(GuestConnection guest, BlockRange range, RequestFlags flags)
    {
        BlockStatus status = BlockStatus.Ok;
        for (long at = range.Offset; at < range.End && status == BlockStatus.Ok; at += ZeroPieceBytes)
        {
            BlockRange piece = BlockRange.FromTo(at, Math.Min(at + ZeroPieceBytes, range.End));
            status = await WriteInSlotAsync(zeroSlots, guest, RequestKind.Zero, piece, default, flags);
        }

        return status;
    }
}
