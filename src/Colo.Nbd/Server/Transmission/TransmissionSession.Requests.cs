using System.Buffers;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Nbd.Server.Handshake;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server.Transmission;

internal sealed partial class TransmissionSession
{
    /// <summary>Replies are sent before the end of the batch at this size, while they are still in the CPU cache.</summary>
    private const int FlushThresholdBytes = 192 << 10;

    private const int CachePieceBytes = 256 << 10;

    /// <summary>A shorter read of zeroes is sent as data, which costs the client less than a hole and keeps the replies adjacent.</summary>
    private const int MinHoleBytes = 64 << 10;

    private List<BlockExtent> extents = [];

    private void Serve(in RequestHeader request, int wholeBytes, ref long now)
    {
        ReceiveBuffer buffer = window.Buffer;
        ReplyReservation reservation = default;
        Memory<byte> data = default;
        ReceiveBuffer? payload = null;
        if (request.Command == NbdCommand.Write)
        {
            data = buffer.Slice(buffer.Start + headerBytes, (int)request.Length);
            payload = buffer;
        }
        else if (request is { Command: NbdCommand.Read, Length: > 0 })
        {
            reservation = replies.Reserve(readHeaderBytes + (int)request.Length);
            data = reservation.Memory[readHeaderBytes..];
        }

        ValueTask<BlockStatus> call = CallDevice(request, data);
        if (call.IsCompleted)
        {
            BlockStatus status = ResultOf(request, call);
            long end = Stopwatch.GetTimestamp();
            Reply(request, reservation, extents, status, end - now);
            now = end;
        }
        else
        {
            CompleteLater(request, payload, reservation, data.Length, now, call);
        }

        buffer.Consume(wholeBytes);
    }

    private ValueTask<BlockStatus> CallDevice(in RequestHeader request, Memory<byte> data)
    {
        RequestFlags flags = (request.Flags & NbdCommandFlags.Fua) != 0 ? RequestFlags.ForceUnitAccess : RequestFlags.None;
        long offset = (long)request.Offset;
        try
        {
            switch (request.Command)
            {
                case NbdCommand.Flush:
                    return device.FlushAsync();
                case NbdCommand.ColoCheckpoint:
                    return export.Checkpoint!(offset);
                case NbdCommand.ColoSyncPoint:
                    return export.SyncPoint!(offset, flags == RequestFlags.ForceUnitAccess);
                case NbdCommand.ColoIntent:
                    return new(export.Intent!(new(offset, (long)request.Length)));
                case NbdCommand.ColoSnapshot:
                    return export.Snapshot!(offset);
                case var _ when request.Length == 0:
                    return new(BlockStatus.Ok);
                case NbdCommand.Read:
                    return device.ReadAsync(offset, data);
                case NbdCommand.Write:
                    return device.WriteAsync(offset, data, flags);
                case NbdCommand.WriteZeroes:
                    return device.WriteZeroesAsync(new(offset, (long)request.Length), flags | ZeroFlags(request.Flags));
                case NbdCommand.Trim:
                    return device.DiscardAsync(new(offset, (long)request.Length), flags);
                case NbdCommand.Cache:
                    return CacheAsync(offset, (long)request.Length);
                case NbdCommand.BlockStatus:
                    return GetExtents(request);
                default:
                    throw new UnreachableException($"{request.Command} passed validation");
            }
        }
        catch (Exception e) when (e is not UnreachableException)
        {
            return new(DeviceThrew(request, e));
        }
    }

    private BlockStatus ResultOf(in RequestHeader request, ValueTask<BlockStatus> call)
    {
        try
        {
            return call.GetAwaiter().GetResult();
        }
        catch (Exception e)
        {
            return DeviceThrew(request, e);
        }
    }

    private void CompleteLater(
        in RequestHeader request, ReceiveBuffer? payload, ReplyReservation reservation, int heldBytes, long start,
        ValueTask<BlockStatus> call)
    {
        PendingRequest? waits;
        lock (idlePending)
        {
            idlePending.TryPop(out waits);
        }

        waits ??= new PendingRequest(this);
        List<BlockExtent>? filling = request.Command == NbdCommand.BlockStatus ? TakeExtents() : null;
        payload?.AddReference();
        Interlocked.Increment(ref pending);
        Interlocked.Add(ref pendingBytes, heldBytes);
        waits.Wait(request, payload, reservation, filling, heldBytes, start, call);
    }

    /// <summary>Runs on the thread that completed the request.</summary>
    private void Complete(PendingRequest request, BlockStatus status)
    {
        int heldBytes = request.HeldBytes;
        Reply(request.Request, request.Reservation, request.Extents, status, Stopwatch.GetTimestamp() - request.StartTimestamp);
        request.Payload?.Release();
        request.Clear();
        lock (idlePending)
        {
            idlePending.Push(request);
        }

        Interlocked.Add(ref pendingBytes, -heldBytes);
        Interlocked.Decrement(ref pending);
        Signal();
    }

    /// <summary>
    /// Runs on the thread that completed the request. Clears <paramref name="filled"/>, the result of a block status request.
    /// </summary>
    private void Reply(
        in RequestHeader request, ReplyReservation reservation, List<BlockExtent>? filled, BlockStatus status, long elapsedTicks)
    {
        if (status == BlockStatus.Shutdown)
        {
            DeviceShutDown?.Invoke();
        }

        if (reservation.Chunk is not null)
        {
            ReplyToRead(request, reservation, status);
        }
        else if (request.Command == NbdCommand.BlockStatus && status == BlockStatus.Ok)
        {
            BlockStatusReply.Append(replies, negotiated, request, filled!);
        }
        else
        {
            replies.Append(request, status);
        }

        if (request.Command == NbdCommand.BlockStatus)
        {
            filled!.Clear();
        }

        if (request.Command != NbdCommand.ColoIntent)
        {
            counters.Count(Operation(request.Command), (long)request.Length, status, elapsedTicks);
        }

        if (replies.UnsentBytes >= FlushThresholdBytes)
        {
            replies.FlushBatch();
        }
        else
        {
            IoBatch.Defer(replies);
        }
    }

    private void ReplyRejected(in RequestHeader request, BlockStatus status, ReadOnlySpan<byte> reason)
    {
        replies.Append(request, status, reason);
        if (request.Command <= NbdCommand.BlockStatus || request.Command == NbdCommand.ColoCheckpoint)
        {
            counters.Count(Operation(request.Command), 0, status, 0);
        }

        IoBatch.Defer(replies);
    }

    private void ReplyToRead(in RequestHeader request, ReplyReservation reservation, BlockStatus status)
    {
        Span<byte> room = reservation.Memory.Span;
        if (status != BlockStatus.Ok)
        {
            replies.Commit(reservation, ReplyEncoding.WriteAck(room, negotiated.Format, request, status));
        }
        else if (request.Length >= MinHoleBytes && negotiated.Format != ReplyFormat.Simple
            && !room[readHeaderBytes..].ContainsAnyExcept((byte)0))
        {
            replies.Commit(reservation, ReplyEncoding.WriteHole(room, negotiated.Format, request));
        }
        else
        {
            ReplyEncoding.WriteReadHeader(room, negotiated.Format, request, (int)request.Length);
            replies.Commit(reservation, reservation.Length);
        }
    }

    /// <summary>A device must not throw. If it does, the server logs the bug and replies EIO.</summary>
    private BlockStatus DeviceThrew(in RequestHeader request, Exception e)
    {
        NbdServerLog.DeviceThrew(logger, export.Name, request.Command, (long)request.Offset, e);
        return BlockStatus.IoError;
    }

    private static RequestFlags ZeroFlags(NbdCommandFlags flags) =>
        ((flags & NbdCommandFlags.NoHole) == 0 ? RequestFlags.MayUnmap : 0)
        | ((flags & NbdCommandFlags.FastZero) != 0 ? RequestFlags.FastOnly : 0);

    private ValueTask<BlockStatus> GetExtents(in RequestHeader request)
    {
        extents.Clear();
        BlockRange range = new((long)request.Offset, (long)request.Length);
        if (!negotiated.BaseAllocation)
        {
            return new(BlockStatus.Ok);
        }

        bool one = (request.Flags & NbdCommandFlags.ReqOne) != 0;
        return device.GetExtentsAsync(range, extents, one ? 1 : NbdLimits.MaxExtents);
    }

    private List<BlockExtent> TakeExtents()
    {
        List<BlockExtent> taken = extents;
        extents = [];
        return taken;
    }

    /// <summary>Fills the device's cache by reading. NBD_CMD_CACHE is only a hint, so a long range is truncated.</summary>
    private async ValueTask<BlockStatus> CacheAsync(long offsetBytes, long lengthBytes)
    {
        byte[] sink = ArrayPool<byte>.Shared.Rent(CachePieceBytes);
        try
        {
            long end = offsetBytes + Math.Min(lengthBytes, NbdLimits.MaxPayloadBytes);
            while (offsetBytes < end)
            {
                int piece = (int)Math.Min(CachePieceBytes, end - offsetBytes);
                BlockStatus status = await device.ReadAsync(offsetBytes, sink.AsMemory(0, piece));
                if (status != BlockStatus.Ok)
                {
                    return status;
                }

                offsetBytes += piece;
            }

            return BlockStatus.Ok;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(sink);
        }
    }

    private static NbdOperation Operation(NbdCommand command) => command switch
    {
        NbdCommand.Read => NbdOperation.Read,
        NbdCommand.Write => NbdOperation.Write,
        NbdCommand.Flush or NbdCommand.ColoSyncPoint or NbdCommand.ColoSnapshot => NbdOperation.Flush,
        NbdCommand.Trim => NbdOperation.Trim,
        NbdCommand.Cache => NbdOperation.Cache,
        NbdCommand.WriteZeroes => NbdOperation.WriteZeroes,
        NbdCommand.BlockStatus => NbdOperation.BlockStatus,
        _ => NbdOperation.Checkpoint,
    };

    /// <summary>A request that completes asynchronously. The object and its delegate are reused, so waiting does not allocate.</summary>
    private sealed class PendingRequest
    {
        private readonly TransmissionSession session;
        private readonly Action completed;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter awaiter;

        public PendingRequest(TransmissionSession session)
        {
            this.session = session;
            completed = Completed;
        }

        public RequestHeader Request { get; private set; }

        public ReceiveBuffer? Payload { get; private set; }

        public ReplyReservation Reservation { get; private set; }

        public List<BlockExtent>? Extents { get; private set; }

        public long StartTimestamp { get; private set; }

        public int HeldBytes { get; private set; }

        /// <summary>The request may complete and be reused before this returns.</summary>
        public void Wait(
            in RequestHeader request,
            ReceiveBuffer? payload,
            ReplyReservation reservation,
            List<BlockExtent>? extents,
            int heldBytes,
            long startTimestamp,
            ValueTask<BlockStatus> call)
        {
            Request = request;
            Payload = payload;
            Reservation = reservation;
            Extents = extents;
            HeldBytes = heldBytes;
            StartTimestamp = startTimestamp;
            awaiter = call.ConfigureAwait(false).GetAwaiter();
            awaiter.UnsafeOnCompleted(completed);
        }

        public void Clear()
        {
            Payload = null;
            Reservation = default;
            Extents = null;
            awaiter = default;
        }

        private void Completed()
        {
            BlockStatus status;
            try
            {
                status = awaiter.GetResult();
            }
            catch (Exception e)
            {
                status = session.DeviceThrew(Request, e);
            }

            session.Complete(this, status);
        }
    }
}
