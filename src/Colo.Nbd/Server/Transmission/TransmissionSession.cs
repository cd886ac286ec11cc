using System.Diagnostics;
using Colo.Blocks;
using Colo.Nbd.Server.Handshake;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Server.Transmission;

internal enum PumpResult
{
    NeedBytes,

    /// <summary>Wait until the device completes a request or the client reads replies.</summary>
    Blocked,

    /// <summary>Probe the client before the next request. See <see cref="TransmissionSession.RequireProbe"/>.</summary>
    NeedProbe,

    /// <summary>The next request is the first change. See <see cref="NbdExport.TryBeginChanges"/>.</summary>
    NeedFence,

    Closed,
}

/// <summary>
/// The transmission phase: parses requests, calls the device and appends replies to a <see cref="ReplyQueue"/>. It has no thread or
/// socket. All buffered requests run in one <see cref="IoBatch"/>. The device accesses the receive and send buffers directly.
/// </summary>
/// <remarks>Only the connection's thread receives and pumps. Any thread may complete a request or call <see cref="Close"/>.</remarks>
internal sealed partial class TransmissionSession
{
    private readonly NegotiatedSession negotiated;
    private readonly IBlockDevice device;
    private readonly NbdExport export;
    private readonly NbdSessionCounters counters;
    private readonly ILogger logger;
    private readonly RequestValidator validator;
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
    private BlockStatus drainedStatus;
    private byte[] drainedReason = [];
    private bool barrier;
    private int pending;
    private long pendingBytes;

    /// <summary>Taken from the export for the next request, which is large, until it starts.</summary>
    private long admittedBytes;
    private bool waitsForMemory;
    private readonly NbdExport? shared;
    private long aliveSince;
    private long probeRequiredBy;
    private bool isProbing;
    private volatile bool hasTurn;
    private volatile bool pumping;
    private volatile bool closed;
    private int waiting;

    /// <param name="aliveSince">The value of <see cref="NbdExport.Entries"/> when the client was last proven alive. Null disables
    /// liveness probes.</param>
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
        validator = new RequestValidator(negotiated);
        (this.negotiated, this.counters, this.logger) = (negotiated, counters, logger);
        (device, export) = (negotiated.Device, negotiated.Export);
        extended = negotiated.Format == ReplyFormat.Extended;
        headerBytes = extended ? RequestHeader.ExtendedBytes : RequestHeader.CompactBytes;
        readHeaderBytes = ReplyEncoding.ReadHeaderBytes(negotiated.Format);
        maxRequests = options.MaxRequestsInFlight;
        maxBytes = options.MaxBytesInFlight;
        threads = options.Threads;
        window = new ReceiveWindow(options.ReceiveBufferBytes, maxBytes, export.Memory);
        replies.Drained = Signal;
    }

    /// <summary>Called before an ESHUTDOWN reply is queued, on the thread that completed the request.</summary>
    public Action? DeviceShutDown { get; init; }

    public string? Fault { get; private set; }

    /// <summary>Never empty after <see cref="PumpResult.NeedBytes"/>.</summary>
    public Memory<byte> ReceiveSpace => window.Space;

    /// <summary>True while a large request is being received. The large requests of other connections may wait for it.</summary>
    public bool HoldsSharedMemory => admittedBytes > 0;

    public void Received(int count) => window.Buffer.Received(count);

    /// <summary>While true, <see cref="Pump"/> stops before a request that changes data.</summary>
    public bool NeedsFence { get; set; }

    /// <summary>True if another connection has required a probe and this client has not passed one since.</summary>
    public bool NeedsProbe => shared is not null && Volatile.Read(ref aliveSince) < Volatile.Read(ref probeRequiredBy);

    public PumpResult Pump()
    {
        if (shared is null)
        {
            return ServeReceived();
        }

        pumping = true;
        Interlocked.MemoryBarrier(); // publish pumping before reading NeedsProbe; see HasUnprobedRequests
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
                Fault = "the client sent an invalid request magic";
                closed = true;
            }
            else if (request.Command == NbdCommand.Disconnect)
            {
                closed = true;
            }
            else if (!HasCapacity())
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

    /// <summary>Call after <see cref="PumpResult.Blocked"/>.</summary>
    public void WaitUntilUnblocked()
    {
        // Every other reason ends with a request or a reply of this connection.
        Action? wake = waitsForMemory ? Signal : null;
        export.Memory.Available += wake;
        WaitWhile(() => !closed && IsBlocked());
        export.Memory.Available -= wake;
    }

    /// <summary>Waits for all pending requests and releases the buffer. This must be the last call.</summary>
    public void WaitUntilIdle()
    {
        WaitWhile(() => Volatile.Read(ref pending) > 0);
        window.Buffer.Release();
        EndAdmission();
    }

    public bool HasPending => Volatile.Read(ref pending) > 0;

    /// <summary>Sends <see cref="ColoCookie.Stop"/>. Thread-safe. It counts as a request, so that the queue stays open for it.</summary>
    public void AnnounceStop()
    {
        Interlocked.Increment(ref pending);
        if (!closed)
        {
            replies.Append(default(RequestHeader) with { Cookie = ColoCookie.Stop }, BlockStatus.Shutdown);
            replies.FlushBatch();
        }

        Interlocked.Decrement(ref pending);
        Signal();
    }

    /// <summary>Stops starting requests. Thread-safe.</summary>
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
        Interlocked.MemoryBarrier(); // publish the change before reading `waiting`, or the wake-up is lost
        if (Volatile.Read(ref waiting) > 0)
        {
            lock (gate)
            {
                threads.PulseAll(gate);
            }
        }
    }

    private bool HasCapacity() =>
        Volatile.Read(ref pending) < maxRequests && Interlocked.Read(ref pendingBytes) + replies.UnsentBytes < maxBytes
        && (!export.Memory.IsFull || (!HasPending && replies.UnsentBytes == 0));

    private bool IsBlocked() =>
        (barrier && Volatile.Read(ref pending) > 0) || !HasCapacity() || window.IsBlocked || (waitsForMemory && export.Memory.IsFull);

    /// <summary>Returns false if the request must wait. The next Pump parses it again.</summary>
    private bool TryServe(in RequestHeader request, ref long now, out PumpResult blockedBy)
    {
        blockedBy = PumpResult.NeedBytes;
        ulong payloadBytes = request.PayloadBytes(extended);
        BlockStatus status = validator.Check(request, out ReadOnlySpan<byte> reason);
        if (status != BlockStatus.Ok)
        {
            Reject(request, status, reason, payloadBytes);
            return true;
        }

        if (request.Command == NbdCommand.ColoCheckpoint)
        {
            barrier = true; // a checkpoint runs alone
            if (Volatile.Read(ref pending) > 0)
            {
                blockedBy = PumpResult.Blocked;
                return false;
            }
        }

        if (request is { Length: > ExportMemory.SmallRequestBytes, Command: NbdCommand.Read or NbdCommand.Write } && !TryAdmit(request))
        {
            blockedBy = PumpResult.Blocked;
            return false;
        }

        int wholeBytes = headerBytes + (int)payloadBytes;
        if (window.Buffer.Available < wholeBytes)
        {
            blockedBy = NeedBytes(wholeBytes);
            return false;
        }

        // Fence first. A reply allows only four probes, so a request must start after each of them.
        if (NeedsFence && request.Command is NbdCommand.Write or NbdCommand.WriteZeroes or NbdCommand.Trim)
        {
            blockedBy = PumpResult.NeedFence;
            return false;
        }

        if (NeedsProbe)
        {
            blockedBy = PumpResult.NeedProbe;
            return false;
        }

        Serve(request, wholeBytes, ref now);
        EndAdmission();
        return true;
    }

    /// <summary>An admission lasts until the request starts, because a request must start after each liveness probe.</summary>
    private bool TryAdmit(in RequestHeader request)
    {
        waitsForMemory = admittedBytes == 0 && !export.Memory.TryTake((long)request.Length);
        admittedBytes = waitsForMemory ? 0 : (long)request.Length;
        return !waitsForMemory;
    }

    private void EndAdmission()
    {
        if (admittedBytes > 0)
        {
            export.Memory.Release(admittedBytes);
            admittedBytes = 0;
        }
    }

    /// <summary>Discards the payload first, so that the client gets no reply while it is still sending.</summary>
    private void Reject(in RequestHeader request, BlockStatus status, ReadOnlySpan<byte> reason, ulong payloadBytes)
    {
        window.Buffer.Consume(headerBytes);
        if (payloadBytes > uint.MaxValue)
        {
            Fault = $"the client announced a payload of {payloadBytes} bytes"; // too large to drain
            closed = true;
        }
        else if (payloadBytes > 0)
        {
            (drained, drainedStatus, drainedReason, drainBytes) = (request, status, reason.ToArray(), payloadBytes);
        }
        else
        {
            ReplyRejected(request, status, reason);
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

        ReplyRejected(drained, drainedStatus, drainedReason);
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

    private PumpResult NeedBytes(int wholeBytes) => window.TryMakeSpace(wholeBytes) ? PumpResult.NeedBytes : PumpResult.Blocked;
}
