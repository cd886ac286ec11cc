using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

// Slows a guest down to the speed of the disks. See WritePacer.
public sealed partial class PrimaryReplica
{
    private readonly SemaphoreSlim uncachedWriteSlots = new(OwnDisk.UncachedWritesInFlight);

    /// <summary>A guest's own flush may cover two and a half windows. It must still end well within both timeouts.</summary>
    private TimeSpan PacedFlushTime => new[] { options.PeerTimeout, PendingCalls.DiskTimeout }.Min() / 4;

    /// <summary>To change a part of a page, Linux may have to read that page first.</summary>
    private static bool IsUncached(BlockRange range, RequestFlags flags) =>
        (flags & RequestFlags.ForceUnitAccess) != 0 || (range.Offset | range.Length) % DirtyEstimate.PageBytes != 0;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WritePacedAsync(
        GuestConnection guest, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        if (!await TryAdmitAsync(pacer, guest, offsetBytes, source.Length))
        {
            return BlockStatus.Shutdown;
        }

        lossReport.NoteGuestWrite();
        BlockRange range = new(offsetBytes, source.Length);
        return await (IsUncached(range, flags)
            ? WriteInSlotAsync(uncachedWriteSlots, guest, RequestKind.Write, range, source, flags)
            : WriteSlowAsync(guest, RequestKind.Write, range, source, flags));
    }

    /// <summary>Waits for a free slot first. That time does not count towards the timeouts of the disk and the secondary.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WriteInSlotAsync(
        SemaphoreSlim slots, GuestConnection guest, RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        if (!await guest.TryTakeAsync(slots))
        {
            return BlockStatus.Shutdown;
        }

        try
        {
            return await WriteSlowAsync(guest, kind, range, source, flags);
        }
        finally
        {
            slots.Release();
        }
    }

    /// <summary>False if the connection or this primary ends first.</summary>
    private async ValueTask<bool> TryAdmitAsync(WritePacer limit, GuestConnection guest, long offsetBytes, int lengthBytes)
    {
        while (!limit.TryAdmit(offsetBytes, lengthBytes, out Task? delay))
        {
            Task changed = serve.Changed;
            if (serve.IsOver || !await guest.WaitAsync(Task.WhenAny(delay, changed)))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Runs outside the gate, so that a checkpoint does not wait for it. The disk remembers a failure for the guest.</summary>
    private Task FlushWindowAsync() => serve.State switch
    {
        ServeState.Replicating when Attached is { } secondary => FlushWindowOnBothAsync(secondary),
        ServeState.Degraded => local.FlushAsync().AsTask(),
        _ => Task.CompletedTask,
    };
}
