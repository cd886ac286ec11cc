using System.Buffers;
using System.Buffers.Binary;
using System.Diagnostics;
using Colo.Blocks;
using Colo.Nbd.Server.Handshake;

namespace Colo.Nbd.Server.Transmission;

/// <summary>
/// Collects the replies of one connection and sends them at the end of the batch. Any thread may append. One thread at a time sends. Only
/// the connection's thread waits for a slow client. Other threads leave unsent data to a background thread.
/// </summary>
internal sealed class ReplyQueue : IBatchSink, IDisposable
{
    /// <summary>Holds sixty 4 KiB read replies and is small enough to stay in the CPU cache.</summary>
    private const int ChunkBytes = 256 << 10;

    /// <summary>Up to this size, copying a reply is cheaper than sending it separately.</summary>
    private const int SmallSegmentBytes = 8 << 10;

    private readonly Stream stream;
    private readonly INonBlockingSend? nonBlocking;
    private readonly Action failed;
    private readonly ExportMemory memory;
    private readonly Lock gate = new();
    private readonly AutoResetEvent handedOver = new(false);
    private readonly ManualResetEventSlim idle = new(true);
    private readonly int ownerThreadId = Environment.CurrentManagedThreadId;
    private List<SendSegment> gathered = [];
    private List<SendSegment> outgoing = [];
    private int outgoingIndex;
    private int probeBytesSent;
    private SendChunk current;
    private Thread? sender;
    private long unsentBytes;
    private bool sending;
    private volatile bool broken;
    private volatile bool disposed;

    public ReplyQueue(Stream stream, ReplyFormat format, ExportMemory memory, Action failed)
    {
        this.memory = memory;
        current = new SendChunk(ChunkBytes, memory);
        memory.Release(ChunkBytes); // the export does not count one chunk per connection
        this.stream = stream;
        this.failed = failed;
        nonBlocking = stream as INonBlockingSend;
        Format = format;
    }

    public ReplyFormat Format { get; }

    public long UnsentBytes => Interlocked.Read(ref unsentBytes);

    /// <summary>Called on any thread after data was sent.</summary>
    public Action? Drained { get; set; }

    public ReplyReservation Reserve(int lengthBytes)
    {
        lock (gate)
        {
            return ReserveLocked(lengthBytes);
        }
    }

    /// <summary>Queues the first <paramref name="lengthBytes"/> of a reservation. The holder must not touch it any more.</summary>
    public void Commit(ReplyReservation reservation, int lengthBytes)
    {
        lock (gate)
        {
            CommitLocked(reservation, lengthBytes);
        }
    }

    public void Append(in RequestHeader request, BlockStatus status, ReadOnlySpan<byte> reason = default)
    {
        lock (gate)
        {
            ReplyReservation reservation = ReserveLocked(ReplyEncoding.MaxAckBytes);
            CommitLocked(reservation, ReplyEncoding.WriteAck(reservation.Memory.Span, Format, request, status, reason));
        }
    }

    public void FlushBatch()
    {
        lock (gate)
        {
            if (sending || gathered.Count == 0)
            {
                return; // an active sender also sends the new replies
            }

            sending = true;
            idle.Reset();
        }

        SendGathered(mayWait: Environment.CurrentManagedThreadId == ownerThreadId);
    }

    /// <summary>See <see cref="TrySendProbe"/>. Once false, it stays so until a reply is committed.</summary>
    public bool CanSendProbe(bool isOwner)
    {
        lock (gate)
        {
            return sending || broken || gathered.Count > 0 || probeBytesSent < MaxProbeBytes(isOwner);
        }
    }

    /// <summary>
    /// Sends data for a liveness probe: the queued replies, or else the next byte of the next reply's magic number. Thread-safe. Blocks
    /// if the client reads slowly.
    /// </summary>
    /// <returns>False if no byte of the magic number is left for this caller.</returns>
    public bool TrySendProbe(bool isOwner)
    {
        Span<byte> magic = stackalloc byte[sizeof(uint)];
        BinaryPrimitives.WriteUInt32BigEndian(magic, ReplyEncoding.Magic(Format));
        lock (gate)
        {
            if (!sending && gathered.Count == 0 && !broken)
            {
                if (probeBytesSent >= MaxProbeBytes(isOwner))
                {
                    return false;
                }

                sending = true;
                idle.Reset();
                magic = magic.Slice(probeBytesSent++, 1);
            }
            else
            {
                magic = [];
            }
        }

        if (magic.IsEmpty)
        {
            FlushBatch();
            idle.Wait();
            return true;
        }

        try
        {
            stream.Write(magic);
        }
        catch (Exception e) when (IsLoss(e))
        {
            Break();
        }

        SendGathered(mayWait: true);
        return true;
    }

    /// <summary>Blocks until all replies are sent or sending fails. Call only on the connection's thread.</summary>
    public void FinishSending()
    {
        FlushBatch();
        idle.Wait();
        FlushBatch();
    }

    public void Dispose()
    {
        disposed = true;
        handedOver.Set();
        sender?.Join();
        lock (gate)
        {
            BreakLocked();
            current.Release();
            memory.Take(ChunkBytes);
        }

        handedOver.Dispose();
        idle.Dispose();
    }

    /// <summary>The last byte is kept for the connection's own thread, which needs it to start a request and so get a new reply.</summary>
    private static int MaxProbeBytes(bool isOwner) => isOwner ? sizeof(uint) : sizeof(uint) - 1;

    private ReplyReservation ReserveLocked(int lengthBytes)
    {
        if (lengthBytes > current.Capacity - current.Tail)
        {
            if (lengthBytes > ChunkBytes)
            {
                SendChunk own = new(lengthBytes, memory); // its one reference is the reservation's
                own.Tail = lengthBytes;
                return new(own, 0, lengthBytes);
            }

            current.Release();
            current = new SendChunk(ChunkBytes, memory);
        }

        ReplyReservation reservation = new(current, current.Tail, lengthBytes);
        current.Tail += lengthBytes;
        current.References++;
        return reservation;
    }

    private void CommitLocked(ReplyReservation reservation, int lengthBytes)
    {
        Debug.Assert(lengthBytes <= reservation.Length, "the reply exceeds its reservation");
        SendChunk chunk = reservation.Chunk!;
        int end = reservation.Start + lengthBytes;
        if (chunk.Tail == reservation.Start + reservation.Length)
        {
            chunk.Tail = end; // free the unused space, so that the next reply is adjacent
        }

        if (broken)
        {
            ReleaseLocked(chunk);
            return;
        }

        Interlocked.Add(ref unsentBytes, lengthBytes);
        int last = gathered.Count - 1;
        if (last >= 0 && ReferenceEquals(gathered[last].Chunk, chunk) && gathered[last].End == reservation.Start)
        {
            gathered[last] = gathered[last] with { End = end };
            chunk.References--; // the segment has one already
        }
        else
        {
            gathered.Add(new(chunk, reservation.Start, end));
        }
    }

    private void SendGathered(bool mayWait)
    {
        try
        {
            while (TakeGathered())
            {
                while (outgoingIndex < outgoing.Count)
                {
                    SendSegment segment = outgoing[outgoingIndex];
                    int sent = Send(segment.Span, mayWait);
                    Interlocked.Add(ref unsentBytes, -sent);
                    if (sent < segment.Length)
                    {
                        outgoing[outgoingIndex] = segment with { Start = segment.Start + sent };
                        HandOver();
                        return;
                    }

                    outgoingIndex++;
                    lock (gate)
                    {
                        ReleaseLocked(segment.Chunk);
                    }
                }

                Drained?.Invoke();
            }
        }
        catch (Exception e) when (IsLoss(e))
        {
            Break();
        }
    }

    private static bool IsLoss(Exception e) => e is IOException or ObjectDisposedException or InvalidOperationException;

    private bool TakeGathered()
    {
        lock (gate)
        {
            if (outgoingIndex < outgoing.Count)
            {
                return true; // resume a partial send
            }

            outgoing.Clear();
            outgoingIndex = 0;
            if (gathered.Count == 0 || broken)
            {
                sending = false;
                idle.Set();
                return false;
            }

            (gathered, outgoing) = (outgoing, gathered);
            if (outgoing.Count > 1)
            {
                JoinSmallSegmentsLocked();
            }

            outgoing[0] = outgoing[0] with { Start = outgoing[0].Start + probeBytesSent };
            Interlocked.Add(ref unsentBytes, -probeBytesSent);
            probeBytesSent = 0;
            return true;
        }
    }

    private int Send(ReadOnlySpan<byte> bytes, bool mayWait)
    {
        if (mayWait)
        {
            stream.Write(bytes);
            return bytes.Length;
        }

        return nonBlocking?.TrySend(bytes) ?? 0;
    }

    /// <summary>Copies small replies into one segment. They are scattered if they completed out of order.</summary>
    private void JoinSmallSegmentsLocked()
    {
        SendChunk? joined = null;
        int kept = 0;
        for (int i = 0; i < outgoing.Count; i++)
        {
            SendSegment segment = outgoing[i];
            if (segment.Length > SmallSegmentBytes)
            {
                joined = null;
                outgoing[kept++] = segment;
                continue;
            }

            if (joined is null || joined.Capacity - joined.Tail < segment.Length)
            {
                joined = new SendChunk(ChunkBytes, memory); // its one reference is the joined segment's
                outgoing[kept++] = new(joined, 0, 0);
            }

            segment.Span.CopyTo(joined.Array.AsSpan(joined.Tail));
            joined.Tail += segment.Length;
            outgoing[kept - 1] = new(joined, 0, joined.Tail);
            ReleaseLocked(segment.Chunk);
        }

        outgoing.RemoveRange(kept, outgoing.Count - kept);
    }

    private void ReleaseLocked(SendChunk chunk)
    {
        chunk.Release();
        if (ReferenceEquals(chunk, current) && chunk.References == 1)
        {
            chunk.Tail = 0; // no reply uses the chunk, so reuse it
        }
    }

    private void HandOver()
    {
        lock (gate)
        {
            if (sender is null && !disposed)
            {
                sender = BackgroundThread.Start("nbd-sender", RunSender);
            }
        }

        handedOver.Set();
    }

    private void RunSender()
    {
        while (true)
        {
            handedOver.WaitOne();
            if (disposed)
            {
                return;
            }

            SendGathered(mayWait: true);
        }
    }

    private void Break()
    {
        lock (gate)
        {
            BreakLocked();
        }

        failed();
        Drained?.Invoke();
    }

    private void BreakLocked()
    {
        broken = true;
        for (int i = outgoingIndex; i < outgoing.Count; i++)
        {
            outgoing[i].Chunk.Release();
        }

        foreach (SendSegment segment in gathered)
        {
            segment.Chunk.Release();
        }

        outgoing.Clear();
        outgoingIndex = 0;
        gathered.Clear();
        Interlocked.Exchange(ref unsentBytes, 0);
        sending = false;
        idle.Set();
    }
}

/// <summary>
/// A buffer for replies. The queue, each reservation and each unsent segment hold a reference, counted under the queue's lock.
/// </summary>
internal sealed class SendChunk
{
    private readonly ExportMemory memory;

    public SendChunk(int capacityBytes, ExportMemory memory)
    {
        (Array, Capacity, this.memory) = (ArrayPool<byte>.Shared.Rent(capacityBytes), capacityBytes, memory);
        memory.Take(capacityBytes);
    }

    public byte[] Array { get; }

    public int Capacity { get; }

    public int Tail { get; set; }

    public int References { get; set; } = 1;

    public void Release()
    {
        if (--References == 0)
        {
            ArrayPool<byte>.Shared.Return(Array);
            memory.Release(Capacity);
        }
    }
}

/// <summary>Space for one reply. The holder fills it and commits it once.</summary>
internal readonly record struct ReplyReservation(SendChunk? Chunk, int Start, int Length)
{
    public Memory<byte> Memory => Chunk!.Array.AsMemory(Start, Length);
}

internal readonly record struct SendSegment(SendChunk Chunk, int Start, int End)
{
    public int Length => End - Start;

    public ReadOnlySpan<byte> Span => Chunk.Array.AsSpan(Start, Length);
}
