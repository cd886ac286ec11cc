using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>
/// Sends the requests of one client in call order. Requests wait in a queue while the <see cref="RequestTable"/> is full.
/// </summary>
/// <remarks>
/// Sending never blocks the caller. If another thread is sending, that thread also sends the new requests. If the socket is full, a
/// background thread continues (<see cref="SendRemainder"/>).
/// </remarks>
internal sealed class RequestPipeline : IBatchSink
{
    /// <summary>A caller sends at most this many batches. Then the background thread continues, so that the caller can return.</summary>
    private const int MaxSendRounds = 8;

    /// <summary>A batch of this size is sent at once, so that the server works on it while the caller prepares the next one.</summary>
    private const int FullBatchBytes = 32 << 10;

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

    /// <summary>Ok while the pipeline is open. After that, the status of every new request.</summary>
    public BlockStatus ClosedStatus { get; private set; }

    public PendingRequest Rent(NbdCommand command, NbdCommandFlags flags, long offset, long length) =>
        pool.Rent(command, flags, offset, length);

    /// <summary>Queues the request. It is sent at the end of the caller's <see cref="IoBatch"/> at the latest.</summary>
    public ValueTask<BlockStatus> Submit(PendingRequest request)
    {
        ValueTask<BlockStatus> answer = new(request, request.Version);
        BlockStatus refusal;
        bool isFull;
        lock (gate)
        {
            refusal = TryEnqueue(request);
            isFull = filling.CopiedBytes >= FullBatchBytes;
        }

        if (refusal != BlockStatus.Ok)
        {
            request.Answer(refusal);
        }
        else if (isFull)
        {
            FlushBatch();
        }
        else
        {
            IoBatch.Defer(this);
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

    public PendingRequest? Find(ulong cookie) => table.Find(cookie);

    /// <summary>Call only on the receive thread.</summary>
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
    /// Call after the transport was aborted. Fails the checkpoints in flight. <see cref="Close"/> fails the other requests.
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

        // No other thread uses the batches now. Clear them outside the lock, because that may complete a request.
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

        FailAll(checkpoints, BlockStatus.IoError);
    }

    /// <summary>Fails all queued and future requests. The pipeline must be detached.</summary>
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

        FailAll(left, status);
    }

    /// <summary>Rejects new requests and sends NBD_CMD_DISC. Requests in flight may still get their replies.</summary>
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
        FailAll(left, BlockStatus.Shutdown);
    }

    public NbdClientCounters Snapshot()
    {
        lock (gate)
        {
            return new NbdClientCounters(
                requests, Volatile.Read(ref errors), Volatile.Read(ref sends), table.Count, waiting.Count, OldestInFlight());
        }
    }

    /// <summary>Needs no lock, because only the receive thread updates the buckets.</summary>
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

    private BlockStatus TryEnqueue(PendingRequest request)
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
                // The receive thread also sees the failure and fails the requests.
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
        remainderThread ??= BackgroundThread.Start("nbd-client-send", SendRemainder);
        remainder.Release();
    }

    /// <summary>Waits for a full socket on a background thread, so that no caller blocks.</summary>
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

    private void FailAll(IReadOnlyList<PendingRequest> all, BlockStatus status)
    {
        using IoBatch.Scope batch = IoBatch.Begin();
        foreach (PendingRequest request in all)
        {
            errors++;
            request.Answer(status);
        }
    }
}

/// <summary>The requests of one send. Headers and small payloads share a buffer. Large payloads stay in their callers' buffers.</summary>
/// <remarks>A batch is either filled under the pipeline's lock or sent by one thread, never both at the same time.</remarks>
internal sealed class SendBatch(int coalesceBytes)
{
    private const int CompactHeaderBytes = 28;
    private const int ExtendedHeaderBytes = 32;

    private byte[] buffer = [];
    private int used;
    private Segment[] segments = new Segment[16];
    private int segmentCount;
    private int sendingSegment;
    private int sentOfSegment;

    public bool IsEmpty => segmentCount == 0;

    public int CopiedBytes => used;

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

                // This must be the last step, because the request may complete and be reused.
                request?.EndSending();
            }
        }

        return transport.TryFlush();
    }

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
            // The size is limited to MaxInFlight times a header and a coalesced payload.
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

    private readonly record struct Segment(int Start, int Length, PendingRequest? Request);
}
