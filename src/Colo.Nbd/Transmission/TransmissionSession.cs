using System.Diagnostics;
using Colo.Blocks;
using Colo.Nbd.Handshake;
using Colo.Nbd.Server;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Transmission;

/// <summary>What a session wants next.</summary>
internal enum PumpResult
{
    /// <summary>Receive into <see cref="TransmissionSession.ReceiveSpace"/>.</summary>
    NeedBytes,

    /// <summary>Nothing until the device or the client's reading makes room.</summary>
    Blocked,

    /// <summary>The next request may be one of a client that is gone, see <see cref="TransmissionSession.Doubt"/>.</summary>
    Doubted,

    /// <summary>No further request will be begun.</summary>
    Closed,
}

/// <summary>
/// The transmission phase without threads and sockets: bytes in, device calls, replies into a <see cref="ReplyQueue"/>. Every whole
/// request in the receive buffer is served where it lies, in one <see cref="IoBatch"/>; a write's payload goes to the device as a
/// slice of that buffer, a read's is filled by the device where it will be sent from.
/// </summary>
/// <remarks>Pump, ReceiveSpace, Received and the waits belong to one thread. Requests may complete on any; <see cref="Close"/> may be
/// called from any.</remarks>
internal sealed partial class TransmissionSession
{
    private readonly NegotiatedSession negotiated;
    private readonly IBlockDevice device;
    private readonly NbdExport export;
    private readonly NbdSessionCounters counters;
    private readonly ILogger logger;
    private readonly RequestRules rules;
    private readonly ReplyQueue replies;
    private readonly ReceiveWindow window;
    private readonly int headerBytes;
    private readonly int readHeaderBytes;
    private readonly bool extended;
    private readonly int maxRequests;
    private readonly long maxBytes;
    private readonly ConnectionThreads threads;
    private readonly object gate = new();
    private readonly Stack<PendingRequest> idlePending = new();
    private ulong drainBytes;
    private RequestHeader drained;
    private BlockStatus drainedVerdict;
    private byte[] drainedReason = [];
    private bool barrier;
    private int pending;
    private long pendingBytes;
    private readonly NbdExport? shared;
    private long aliveSince;
    private long doubtedBy;
    private bool isAsked;
    private volatile bool hasTurn;
    private volatile bool pumping;
    private volatile bool closed;
    private int waiting;

    /// <param name="aliveSince">The client was alive when as many connections had entered the export. Null: its end is heard at once, so it is never doubted.</param>
    public TransmissionSession(
        NegotiatedSession negotiated,
        ReplyQueue replies,
        NbdSessionCounters counters,
        ILogger logger,
        NbdServerOptions options,
        long? aliveSince = null)
    {
        shared = aliveSince is null ? null : negotiated.Export;
        this.aliveSince = aliveSince ?? 0;
        this.replies = replies;
        rules = new RequestRules(negotiated);
        (this.negotiated, this.counters, this.logger) = (negotiated, counters, logger);
        (device, export) = (negotiated.Device, negotiated.Export);
        extended = negotiated.Format == ReplyFormat.Extended;
        headerBytes = extended ? RequestHeader.ExtendedBytes : RequestHeader.CompactBytes;
        readHeaderBytes = ReplyEncoding.ReadHeaderBytes(negotiated.Format);
        maxRequests = options.MaxRequestsInFlight;
        maxBytes = options.MaxBytesInFlight;
        threads = options.Threads;
        window = new ReceiveWindow(options.ReceiveBufferBytes, maxBytes);
        replies.Drained = Signal;
    }

    /// <summary>What the client did wrong, where that ended the session.</summary>
    public string? Fault { get; private set; }

    /// <summary>Never empty after <see cref="PumpResult.NeedBytes"/>.</summary>
    public Memory<byte> ReceiveSpace => window.Space;

    public void Received(int count) => window.Buffer.Received(count);

    /// <summary>Another connection is in use, and nothing shows that this client lives beside it.</summary>
    public bool IsDoubted => shared is not null && Volatile.Read(ref aliveSince) < Volatile.Read(ref doubtedBy);

    /// <summary>Serves every whole request that has been received.</summary>
    public PumpResult Pump()
    {
        if (shared is null)
        {
            return ServeReceived();
        }

        pumping = true;
        Interlocked.MemoryBarrier(); // before the look at the doubts: see MayWorkForTheDead
        try
        {
            return ServeReceived();
        }
        finally
        {
            hasTurn = false;
            pumping = false;
            Signal();
        }
    }

    private PumpResult ServeReceived()
    {
        using IoBatch.Scope batch = IoBatch.Begin();
        long now = Stopwatch.GetTimestamp();
        while (!closed)
        {
            if (barrier && !TryPassBarrier())
            {
                return PumpResult.Blocked;
            }

            if (drainBytes > 0)
            {
                if (!TryDrain())
                {
                    return NeedBytes(headerBytes);
                }

                continue;
            }

            if (window.Buffer.Available < headerBytes)
            {
                return NeedBytes(headerBytes);
            }

            if (!RequestHeader.TryParse(window.Buffer.Unread, extended, out RequestHeader request))
            {
                Fault = "the client sent something that is no request";
                closed = true;
            }
            else if (request.Command == NbdCommand.Disconnect)
            {
                closed = true;
            }
            else if (!HasRoom())
            {
                return PumpResult.Blocked;
            }
            else if (!TryServe(request, ref now, out PumpResult blockedBy))
            {
                return blockedBy;
            }
        }

        return PumpResult.Closed;
    }

    /// <summary>After <see cref="PumpResult.Blocked"/>: returns when another Pump may get further.</summary>
    public void WaitUntilUnblocked() => WaitWhile(() => !closed && IsBlocked());

    /// <summary>Returns when the device has answered every request; then gives up its buffer. The last call.</summary>
    public void WaitUntilIdle()
    {
        WaitWhile(() => Volatile.Read(ref pending) > 0);
        window.Buffer.Release();
    }

    /// <summary>Requests are with the device.</summary>
    public bool HasPending => Volatile.Read(ref pending) > 0;

    /// <summary>No further request is begun. From any thread.</summary>
    public void Close()
    {
        closed = true;
        Signal();
    }

    private void WaitWhile(Func<bool> holds)
    {
        lock (gate)
        {
            Interlocked.Increment(ref waiting);
            while (holds())
            {
                threads.Wait(gate);
            }

            Interlocked.Decrement(ref waiting);
        }
    }

    private void Signal()
    {
        Interlocked.MemoryBarrier(); // the change before, the look at `waiting` after: or the wake-up is lost
        if (Volatile.Read(ref waiting) > 0)
        {
            lock (gate)
            {
                threads.PulseAll(gate);
            }
        }
    }

    private bool HasRoom() =>
        Volatile.Read(ref pending) < maxRequests && Interlocked.Read(ref pendingBytes) + replies.UnsentBytes < maxBytes;

    private bool IsBlocked() =>
        (barrier && Volatile.Read(ref pending) > 0) || !HasRoom() || window.IsBlocked;

    /// <summary>False where the request must wait for bytes or for room; it is looked at again then.</summary>
    private bool TryServe(in RequestHeader request, ref long now, out PumpResult blockedBy)
    {
        blockedBy = PumpResult.NeedBytes;
        ulong payloadBytes = request.PayloadBytes(extended);
        BlockStatus verdict = rules.Check(request, out ReadOnlySpan<byte> reason);
        if (verdict != BlockStatus.Ok)
        {
            Reject(request, verdict, reason, payloadBytes);
            return true;
        }

        if (request.Command == NbdCommand.ColoCheckpoint)
        {
            barrier = true; // every earlier request first, and no later one before it has been answered
            if (Volatile.Read(ref pending) > 0)
            {
                blockedBy = PumpResult.Blocked;
                return false;
            }
        }

        int wholeBytes = headerBytes + (int)payloadBytes;
        if (window.Buffer.Available < wholeBytes)
        {
            blockedBy = NeedBytes(wholeBytes);
            return false;
        }

        if (IsDoubted)
        {
            blockedBy = PumpResult.Doubted;
            return false;
        }

        Serve(request, wholeBytes, ref now);
        return true;
    }

    /// <summary>Its payload is drained first, so that the client never gets an answer to what it is still sending.</summary>
    private void Reject(in RequestHeader request, BlockStatus verdict, ReadOnlySpan<byte> reason, ulong payloadBytes)
    {
        window.Buffer.Consume(headerBytes);
        if (payloadBytes > uint.MaxValue)
        {
            Fault = $"the client announced a payload of {payloadBytes} bytes"; // nobody waits for that
            closed = true;
        }
        else if (payloadBytes > 0)
        {
            (drained, drainedVerdict, drainedReason, drainBytes) = (request, verdict, reason.ToArray(), payloadBytes);
        }
        else
        {
            ReplyRejected(request, verdict, reason);
        }
    }

    private bool TryDrain()
    {
        int part = (int)Math.Min(drainBytes, (ulong)window.Buffer.Available);
        window.Buffer.Consume(part);
        drainBytes -= (ulong)part;
        if (drainBytes > 0)
        {
            return false;
        }

        ReplyRejected(drained, drainedVerdict, drainedReason);
        return true;
    }

    private bool TryPassBarrier()
    {
        if (Volatile.Read(ref pending) > 0)
        {
            return false;
        }

        barrier = false;
        return true;
    }

    private PumpResult NeedBytes(int wholeBytes) => window.TryMakeRoom(wholeBytes) ? PumpResult.NeedBytes : PumpResult.Blocked;
}
