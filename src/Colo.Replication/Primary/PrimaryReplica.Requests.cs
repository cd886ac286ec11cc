using System.Runtime.CompilerServices;
using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The guest's writes. The first methods are the fast path, which waits only for the disks. The slow path waits for the gate, a state
/// change or an overlapping request.
/// </summary>
public sealed partial class PrimaryReplica
{
    private const int MaxQuickWriteBytes = 64 << 10;

    internal PoolActivity? Pool => (options.Disk as LayeredDisk)?.Pool;

    internal bool IsSecondaryFirst => serve.State == ServeState.Replicating && quorum.IsSecondaryFirst;

    internal ValueTask<BlockStatus> WriteAsync(GuestConnection guest, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        BlockStatus refused = this.CheckWrite(offsetBytes, source.Length);
        if (refused != BlockStatus.Ok)
        {
            return new(refused);
        }

        if (IsUncached(new(offsetBytes, source.Length), flags) || !pacer.TryAdmit(offsetBytes, source.Length, out _))
        {
            return WritePacedAsync(guest, offsetBytes, source, flags);
        }

        lossReport.NoteGuestWrite();
        if (!gate.TryEnter())
        {
            return WriteSlowAsync(guest, RequestKind.Write, new(offsetBytes, source.Length), source, flags);
        }

        switch (serve.State)
        {
            case ServeState.Replicating
                when RepeatedRecopy is null && inFlight.TryAcquire(new(offsetBytes, source.Length), out RangeLock.Held held):
                if (TryTouch(new(offsetBytes, source.Length)) && serve.State == ServeState.Replicating)
                {
                    return quorum.Write(guest, held, offsetBytes, source, flags);
                }

                held.Dispose();
                goto default;
            case ServeState.Degraded:
                return RunDegradedAsync(RequestKind.Write, new(offsetBytes, source.Length), source, flags);
            default:
                gate.Exit();
                return WriteSlowAsync(guest, RequestKind.Write, new(offsetBytes, source.Length), source, flags);
        }
    }

    internal ValueTask<BlockStatus> WriteZeroesAsync(GuestConnection guest, BlockRange range, RequestFlags flags)
    {
        BlockStatus refused = this.CheckWrite(range.Offset, range.Length);
        if (refused != BlockStatus.Ok)
        {
            return new(refused);
        }

        if ((flags & RequestFlags.FastOnly) != 0)
        {
            // Decided here for both disks. If one refused after the other had zeroed, the copies would differ.
            if (!CanZeroFast)
            {
                return new(BlockStatus.NotSupported);
            }

            flags &= ~RequestFlags.FastOnly;
        }

        lossReport.NoteGuestWrite();
        return ZeroAsync(guest, range, flags);
    }

    internal ValueTask<BlockStatus> DiscardAsync(GuestConnection guest, BlockRange range, RequestFlags flags)
    {
        BlockStatus refused = this.CheckDiscard(range.Offset, range.Length);
        if (refused != BlockStatus.Ok || !CanZeroFast)
        {
            return new(refused);
        }

        return ZeroAsync(guest, range, (flags & RequestFlags.ForceUnitAccess) | RequestFlags.MayUnmap);
    }

    bool IQuorumOwner.IsQuick(QuorumRequest request) =>
        request is { Kind: RequestKind.Write, Range.Length: <= MaxQuickWriteBytes } && !IsUncached(request.Range, request.Flags)
        && (options.Disk is not LayeredDisk layers || layers.MayOverwrite(request.Range));

    private ValueTask<BlockStatus> FlushDisksAsync(GuestConnection guest)
    {
        if (!gate.TryEnter())
        {
            return WriteSlowAsync(guest, RequestKind.Flush, default, default, RequestFlags.None);
        }

        switch (serve.State)
        {
            case ServeState.Replicating:
                return quorum.Flush(guest);
            case ServeState.Degraded:
                return RunDegradedAsync(RequestKind.Flush, default, default, RequestFlags.None);
            default:
                gate.Exit();
                return WriteSlowAsync(guest, RequestKind.Flush, default, default, RequestFlags.None);
        }
    }

    private bool CanZeroFast =>
        local.Capabilities.CanZeroFast && Array.TrueForAll(peers.All, static peer => peer.Link.Capabilities.CanZeroFast);

    /// <summary>Handles write-zeroes and requests that must wait. A request never starts if its connection ends meanwhile.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WriteSlowAsync(
        GuestConnection guest, RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        while (true)
        {
            if (!gate.TryEnter())
            {
                if (!await guest.WaitAsync(gate.Opened))
                {
                    return BlockStatus.Shutdown;
                }

                continue;
            }

            Task changed = serve.Changed;
            switch (serve.State)
            {
                case ServeState.Fenced or ServeState.Closed:
                case var _ when guest.HasEnded:
                    gate.Exit();
                    return BlockStatus.Shutdown;
                case ServeState.Degraded:
                    return await RunDegradedAsync(kind, range, source, flags);
                case ServeState.Replicating when kind == RequestKind.Flush:
                    return await quorum.Flush(guest);
                case ServeState.Replicating when RepeatedRecopy is { } recopy:
                    gate.Exit();
                    await guest.WaitAsync(Task.WhenAny(changed, recopy.AwaitResyncAsync()));
                    continue;
                case ServeState.Replicating:
                    RangeLock.Held held = await inFlight.AcquireAsync(range);
                    bool isHot = TryTouch(range);
                    if (isHot && serve.State == ServeState.Replicating && !guest.HasEnded)
                    {
                        return await (kind == RequestKind.Write
                            ? quorum.Write(guest, held, range.Offset, source, flags)
                            : quorum.Zero(guest, held, range, flags));
                    }

                    held.Dispose();
                    gate.Exit();
                    if (!isHot && await ActivateAsync(range) is var noted && noted != BlockStatus.Ok)
                    {
                        return noted;
                    }

                    continue;
                default:
                    gate.Exit();
                    await guest.WaitAsync(changed);
                    continue;
            }
        }
    }

    /// <summary>
    /// Writes to the local disk only. The caller has entered the gate in state Degraded, and this method exits it. The write is marked
    /// before it starts, so that the next resync copies it even after a crash.
    /// </summary>
    private ValueTask<BlockStatus> RunDegradedAsync(RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        ValueTask<BlockStatus> sent;
        try
        {
            sent = kind == RequestKind.Flush ? local.FlushAsync() : MarkAndChange(kind, range, source, flags);
        }
        catch (InvariantException bug)
        {
            sent = new(StopAfter(bug));
        }

        return FinishDegraded(sent);
    }

    private ValueTask<BlockStatus> MarkAndChange(RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        Invariant.Assert(lineage.Record.ServedAlone, "a primary stores that it serves alone before a degraded write");
        outOfSync.HasWrittenDegraded = true;
        bool isTracked = lineage.IsTracking;
        return (kind == RequestKind.Zero || !CallerThread.MustOutliveDisks) && TryMarkDirty(range)
            ? ChangeMarked(kind, range, source, flags, isTracked)
            : MarkThenChangeAsync(kind, range, source, flags);
    }

    private async ValueTask<BlockStatus> MarkThenChangeAsync(
        RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        if (CallerThread.MustOutliveDisks)
        {
            // A mark is written on the caller's thread.
            await Task.Yield();
        }

        bool isTracked = lineage.IsTracking;
        BlockStatus marked = await MarkDirtyAsync(range);
        return marked == BlockStatus.Ok ? await ChangeMarked(kind, range, source, flags, isTracked) : marked;
    }

    /// <param name="wasTracked">The map began before the mark. An attach can begin one at any time, and a single copy end it.</param>
    private ValueTask<BlockStatus> ChangeMarked(
        RequestKind kind, BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, bool wasTracked)
    {
        Invariant.Assert(
            !wasTracked || (lineage.Dirty.IsAllSet(range) && lineage.Activity.IsHot(range)) || !lineage.IsTracking,
            "the dirty map and the activity log have a degraded write before the disk does");
        lineage.Absent.Mark(range);
        return kind == RequestKind.Zero
            ? ZeroFallback.WriteZeroesAsync(local, range, flags)
            : local.WriteAsync(range.Offset, source, flags);
    }

    private ValueTask<BlockStatus> FinishDegraded(ValueTask<BlockStatus> written)
    {
        if (!written.IsCompletedSuccessfully)
        {
            return FinishDegradedAsync(written);
        }

        gate.Exit();
        BlockStatus status = written.Result;
        return status == BlockStatus.Ok && serve.State == ServeState.Degraded ? new(status) : new(FailedDegraded(status));
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> FinishDegradedAsync(ValueTask<BlockStatus> written)
    {
        BlockStatus status;
        try
        {
            status = await written;
        }
        catch (InvariantException bug)
        {
            status = StopAfter(bug);
        }

        gate.Exit();
        return status == BlockStatus.Ok && serve.State == ServeState.Degraded ? status : FailedDegraded(status);
    }

    private BlockStatus FailedDegraded(BlockStatus status)
    {
        if (status != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.PrimaryDisk, status, $"a write or flush on the primary disk: {status}");
        }

        return serve.IsOver ? BlockStatus.Shutdown : status;
    }
}
