using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>
/// The requests of one client: the table of those on the wire, the queue of those that wait for a place in it, and what is
/// gathered for the next send. Keeps the order of the calls on the wire, also over a reconnect.
/// </summary>
/// <remarks>
/// Sending never blocks a caller: whoever finds another thread sending leaves its requests to that one, and what the socket does
/// not take goes to a thread of its own (<see cref="SendRemainder"/>). Memory is bounded by the table: a request keeps its place
/// until its reply.
/// </remarks>
internal sealed class RequestPipeline : IBatchSink
{
    /// <summary>After this many rounds for others a sender hands over: its caller has work of its own.</summary>
    private const int MaxSendRounds = 8;

    private readonly NbdClientOptions options;
    private readonly RequestPool pool = new();
    private readonly object gate = new();
    private readonly RequestTable table;
    private readonly Queue<PendingRequest> waiting = new();
    private readonly SemaphoreSlim remainder = new(0);
    private long sequence;
    private SendBatch filling;
    private SendBatch sending;
    private bool isSending;
    private bool sendFailed;
    private ClientTransport? transport;
    private bool extended;
    private Thread? remainderThread;
    private bool stopped;
    private long requests;
    private long errors;
    private long sends;
    private readonly long[] changeLatencies = new long[LatencyBuckets.Count];

    public RequestPipeline(NbdClientOptions options)
    {
        this.options = options;
        table = new RequestTable(options.MaxInFlight);
        filling = new SendBatch(options.CoalesceBytes);
        sending = new SendBatch(options.CoalesceBytes);
    }

    /// <summary>Ok while requests are taken; afterwards what every request is answered.</summary>
    public BlockStatus ClosedStatus { get; private set; }

    public PendingRequest Rent(NbdCommand command, NbdCommandFlags flags, long offset, long length) =>
        pool.Rent(command, flags, offset, length);

    /// <summary>Puts the request behind all earlier ones; it leaves at the end of the caller's batch.</summary>
    public ValueTask<BlockStatus> Submit(PendingRequest request)
    {
        ValueTask<BlockStatus> answer = new(request, request.Version);
        BlockStatus refusal;
        lock (gate)
        {
            refusal = TryTake(request);
        }

        if (refusal == BlockStatus.Ok)
        {
            IoBatch.Defer(this);
        }
        else
        {
            request.Answer(refusal);
        }

        return answer;
    }

    public void FlushBatch()
    {
        lock (gate)
        {
            if (isSending || sendFailed || transport is null || filling.IsEmpty)
            {
                return;
            }

            isSending = true;
            (filling, sending) = (sending, filling);
        }

        SendAsOwner(MaxSendRounds);
    }

    /// <summary>The request on the wire with this cookie, or null.</summary>
    public PendingRequest? Find(ulong cookie) => table.Find(cookie);

    /// <summary>Takes the request off the wire and answers it. Receive thread only.</summary>
    public void Complete(PendingRequest request, BlockStatus status)
    {
        bool hasMore;
        lock (gate)
        {
            table.Remove(request);
            hasMore = waiting.Count > 0 && FillTable();
        }

        if (hasMore)
        {
            IoBatch.Defer(this);
        }

        if (request.Command is NbdCommand.Write or NbdCommand.WriteZeroes or NbdCommand.Trim)
        {
            changeLatencies[LatencyBuckets.IndexOf(options.TimeProvider.GetElapsedTime(request.SentTimestamp).TotalMicroseconds)]++;
        }

        if (status != BlockStatus.Ok)
        {
            errors++;
        }

        request.Answer(status);
    }

    /// <summary>A new connection: what waits goes onto it.</summary>
    public void Attach(ClientTransport newTransport, bool useExtendedHeaders)
    {
        lock (gate)
        {
            (transport, extended, sendFailed) = (newTransport, useExtendedHeaders, false);
            FillTable();
        }

        FlushBatch();
    }

    /// <summary>
    /// The connection is gone (its transport aborted): takes everything off the wire and, to be sent again, in front of what
    /// waits. Answers those that cannot be sent twice.
    /// </summary>
    public void Detach()
    {
        List<PendingRequest> checkpoints = [];
        lock (gate)
        {
            transport = null;
            while (isSending)
            {
                Monitor.Wait(gate);
            }
        }

        // Nobody fills or sends them now. This may answer a request whose reply overtook its payload: not under the lock.
        sending.Clear();
        filling.Clear();
        lock (gate)
        {
            List<PendingRequest> inFlight = table.TakeAll();
            checkpoints.AddRange(inFlight.Where(request => request.Command == NbdCommand.ColoCheckpoint));
            inFlight.RemoveAll(request => request.Command == NbdCommand.ColoCheckpoint);
            inFlight.AddRange(waiting);
            waiting.Clear();
            inFlight.ForEach(waiting.Enqueue);
        }

        AnswerAll(checkpoints, BlockStatus.IoError);
    }

    /// <summary>No more requests: what waits, and all that comes, is answered <paramref name="status"/>. Only when detached.</summary>
    public void Close(BlockStatus status)
    {
        PendingRequest[] left;
        lock (gate)
        {
            ClosedStatus = ClosedStatus == BlockStatus.Shutdown ? BlockStatus.Shutdown : status;
            left = [.. waiting];
            waiting.Clear();
            stopped = true;
            remainder.Release();
        }

        AnswerAll(left, status);
    }

    /// <summary>Takes no new request; those on the wire may still be answered, and DISC goes behind them.</summary>
    public void BeginClose()
    {
        PendingRequest[] left;
        lock (gate)
        {
            ClosedStatus = BlockStatus.Shutdown;
            left = [.. waiting];
            waiting.Clear();
            if (transport is not null)
            {
                filling.AddDisconnect(extended);
            }
        }

        FlushBatch();
        AnswerAll(left, BlockStatus.Shutdown);
    }

    public NbdClientCounters Snapshot()
    {
        lock (gate)
        {
            return new NbdClientCounters(
                requests, Volatile.Read(ref errors), Volatile.Read(ref sends), table.Count, waiting.Count, OldestInFlight());
        }
    }

    /// <summary>Writes, zeroes and discards by the time from the wire to their answer; the receive thread alone counts.</summary>
    public long[] ChangeLatencies()
    {
        long[] copy = new long[LatencyBuckets.Count];
        for (int i = 0; i < copy.Length; i++)
        {
            copy[i] = Volatile.Read(ref changeLatencies[i]);
        }

        return copy;
    }

    public TimeSpan OldestInFlightAge()
    {
        lock (gate)
        {
            return OldestInFlight();
        }
    }

    private BlockStatus TryTake(PendingRequest request)
    {
        if (ClosedStatus != BlockStatus.Ok)
        {
            return ClosedStatus;
        }

        request.Sequence = sequence++;
        requests++;

        if (waiting.Count == 0 && table.HasFree && transport is not null)
        {
            PutOnWire(request);
            return BlockStatus.Ok;
        }

        if (waiting.Count >= options.MaxWaiting)
        {
            return BlockStatus.OutOfMemory;
        }

        waiting.Enqueue(request);
        return BlockStatus.Ok;
    }

    /// <returns>Whether anything was put on the wire.</returns>
    private bool FillTable()
    {
        bool any = false;
        while (transport is not null && table.HasFree && waiting.Count > 0)
        {
            PutOnWire(waiting.Dequeue());
            any = true;
        }

        return any;
    }

    private void PutOnWire(PendingRequest request)
    {
        table.Add(request);
        request.SentTimestamp = options.TimeProvider.GetTimestamp();
        filling.Add(request, extended);
    }

    private void SendAsOwner(int maxRounds)
    {
        ClientTransport? to = transport;
        for (int round = 0; to is not null; round++)
        {
            try
            {
                if (round == maxRounds || !sending.TrySend(to, ref sends))
                {
                    HandOver();
                    return;
                }
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException or InvalidOperationException)
            {
                // The receive thread sees the end too, and decides what becomes of the requests.
                sendFailed = true;
                to.Abort();
                break;
            }

            lock (gate)
            {
                sending.Clear();
                if (filling.IsEmpty || transport is null)
                {
                    EndSending();
                    return;
                }

                (filling, sending) = (sending, filling);
            }
        }

        lock (gate)
        {
            EndSending();
        }
    }

    private void EndSending()
    {
        isSending = false;
        Monitor.PulseAll(gate);
    }

    private void HandOver()
    {
        if (remainderThread is null)
        {
            remainderThread = new Thread(SendRemainder) { IsBackground = true, Name = "nbd-client-send" };
            remainderThread.Start();
        }

        remainder.Release();
    }

    /// <summary>The thread that waits for a socket that is full, so that no caller does.</summary>
    private void SendRemainder()
    {
        while (true)
        {
            remainder.Wait();
            if (!isSending)
            {
                if (stopped)
                {
                    return;
                }

                continue;
            }

            transport?.WaitUntilWritable();
            SendAsOwner(int.MaxValue);
        }
    }

    private TimeSpan OldestInFlight() =>
        table.OldestTimestamp() is { } oldest ? options.TimeProvider.GetElapsedTime(oldest) : TimeSpan.Zero;

    private void AnswerAll(IReadOnlyList<PendingRequest> all, BlockStatus status)
    {
        using IoBatch.Scope batch = IoBatch.Begin();
        foreach (PendingRequest request in all)
        {
            errors++;
            request.Answer(status);
        }
    }
}

/// <summary>
/// Requests gathered for one send: headers and small payloads in one buffer, large payloads where their callers have them.
/// </summary>
/// <remarks>Filled under the pipeline's lock, sent by one thread at a time; never both at once.</remarks>
internal sealed class SendBatch(int coalesceBytes)
{
    private const int CompactHeaderBytes = 28;
    private const int ExtendedHeaderBytes = 32;

    private byte[] buffer = new byte[64 << 10];
    private int used;
    private Segment[] segments = new Segment[16];
    private int segmentCount;
    private int sendingSegment;
    private int sentOfSegment;

    public bool IsEmpty => segmentCount == 0;

    public void Add(PendingRequest request, bool extended)
    {
        bool inPlace = request.Source.Length > coalesceBytes;
        int headerBytes = extended ? ExtendedHeaderBytes : CompactHeaderBytes;
        Span<byte> place = Reserve(headerBytes + (inPlace ? 0 : request.Source.Length));
        WriteHeader(place, request.Command, request.Flags, request.Cookie, request.Offset, request.Length, extended);
        if (!inPlace)
        {
            request.Source.Span.CopyTo(place[headerBytes..]);
            return;
        }

        request.BeginSending();
        AddSegment(new Segment(0, request.Source.Length, request));
    }

    public void AddDisconnect(bool extended) =>
        WriteHeader(
            Reserve(extended ? ExtendedHeaderBytes : CompactHeaderBytes), NbdCommand.Disconnect, NbdCommandFlags.None, 0, 0, 0, extended);

    /// <returns>True when all is sent; false when the socket takes no more now.</returns>
    /// <exception cref="IOException">the connection has ended.</exception>
    public bool TrySend(ClientTransport transport, ref long sends)
    {
        while (sendingSegment < segmentCount)
        {
            ref Segment segment = ref segments[sendingSegment];
            ReadOnlySpan<byte> bytes = segment.Request is null
                ? buffer.AsSpan(segment.Start, segment.Length)
                : segment.Request.Source.Span;
            int sent = transport.TrySend(bytes[sentOfSegment..]);
            if (sent < 0)
            {
                return false;
            }

            sends++;
            sentOfSegment += sent;
            if (sentOfSegment == segment.Length)
            {
                PendingRequest? request = segment.Request;
                segment = default;
                sendingSegment++;
                sentOfSegment = 0;

                // Last: from here on the request may be answered and used again.
                request?.EndSending();
            }
        }

        return transport.TryFlush();
    }

    /// <summary>Forgets everything; payloads that were not sent are given back.</summary>
    public void Clear()
    {
        int from = sendingSegment;
        int to = segmentCount;
        used = segmentCount = sendingSegment = sentOfSegment = 0;
        for (int i = from; i < to; i++)
        {
            PendingRequest? request = segments[i].Request;
            segments[i] = default;
            request?.EndSending();
        }
    }

    /// <summary>proto.md, "Request message": compact (32-bit length) and extended (64-bit length) form.</summary>
    private static void WriteHeader(
        Span<byte> to, NbdCommand command, NbdCommandFlags flags, ulong cookie, long offset, long length, bool extended)
    {
        if (extended && command == NbdCommand.Write)
        {
            // With extended headers a payload is announced by this flag.
            flags |= NbdCommandFlags.PayloadLength;
        }

        BinaryPrimitives.WriteUInt32BigEndian(to, extended ? NbdMagic.ExtendedRequest : NbdMagic.Request);
        BinaryPrimitives.WriteUInt16BigEndian(to[4..], (ushort)flags);
        BinaryPrimitives.WriteUInt16BigEndian(to[6..], (ushort)command);
        BinaryPrimitives.WriteUInt64BigEndian(to[8..], cookie);
        BinaryPrimitives.WriteInt64BigEndian(to[16..], offset);
        if (extended)
        {
            BinaryPrimitives.WriteInt64BigEndian(to[24..], length);
        }
        else
        {
            BinaryPrimitives.WriteUInt32BigEndian(to[24..], checked((uint)length));
        }
    }

    private Span<byte> Reserve(int bytes)
    {
        if (used + bytes > buffer.Length)
        {
            // Bounded: by the requests in flight times header and coalesced payload.
            Array.Resize(ref buffer, Math.Max(used + bytes, buffer.Length * 2));
        }

        if (segmentCount > 0 && segments[segmentCount - 1] is { Request: null } last)
        {
            segments[segmentCount - 1] = last with { Length = last.Length + bytes };
        }
        else
        {
            AddSegment(new Segment(used, bytes, Request: null));
        }

        used += bytes;
        return buffer.AsSpan(used - bytes, bytes);
    }

    private void AddSegment(Segment segment)
    {
        if (segmentCount == segments.Length)
        {
            Array.Resize(ref segments, segments.Length * 2);
        }

        segments[segmentCount++] = segment;
    }

    /// <summary>Bytes of the buffer, or the payload of <paramref name="Request"/> in place.</summary>
    private readonly record struct Segment(int Start, int Length, PendingRequest? Request);
}
