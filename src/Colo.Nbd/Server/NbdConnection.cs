using System.Net.Sockets;
using Colo.Blocks;
using Colo.Nbd.Server.Handshake;
using Colo.Nbd.Server.Transmission;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Server;

/// <summary>Runs the handshake and the transmission loop of one client on a dedicated thread. An error ends only this connection.</summary>
internal sealed class NbdConnection : INbdClientConnection
{
    /// <summary>Time that a client gets to read its last replies.</summary>
    private static readonly TimeSpan LingerLimit = TimeSpan.FromSeconds(10);

    private static long lastId;

    private readonly NbdServerOptions options;
    private readonly INbdExportProvider exports;
    private readonly ILogger logger;
    private readonly ConnectionLog log;
    private readonly TimeProvider time;
    private readonly Stream transport;
    private readonly Action leaveHandshake;
    private readonly Action<NbdConnection> ended;
    private readonly TaskCompletionSource finished = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource aborting = new(); // never disposed: Abort may come at any time, and it holds no timer
    private TransmissionSession? session;
    private IClientDevice? opened;
    private volatile ReplyQueue? replies;
    private volatile bool handshakeTimedOut;
    private volatile bool draining;
    private volatile bool clientDisconnected;
    private volatile NbdClientState state;

    public NbdConnection(
        NbdServerOptions options,
        INbdExportProvider exports,
        ILogger logger,
        ConnectionLog log,
        TimeProvider time,
        Stream transport,
        NbdPeer peer,
        Action leaveHandshake,
        Action<NbdConnection> ended)
    {
        this.options = options;
        this.exports = exports;
        this.logger = logger;
        this.log = log;
        this.time = time;
        this.transport = transport;
        this.leaveHandshake = leaveHandshake;
        this.ended = ended;
        Peer = peer;
        Id = Interlocked.Increment(ref lastId);
    }

    public long Id { get; }

    public ConnectionThreads Threads => options.Threads;

    public NbdPeer Peer { get; private set; }

    public NbdConnectionInfo? Info { get; private set; }

    public string ExportName { get; private set; } = "";

    public NbdClientState State => state;

    public long Entry { get; set; }

    /// <summary>The device may be executing requests of this connection. Guarded by the export's lock.</summary>
    public bool HasRequests { get; set; }

    /// <summary>The client has sent a request that changes data. Guarded by the export's lock.</summary>
    public bool IsWriter { get; set; }

    /// <summary>Set just before the reply to NBD_OPT_GO.</summary>
    public NbdExport? Export { get; private set; }

    /// <summary>Completes when the thread has ended and the device has completed all requests. Never faults.</summary>
    public Task Finished => finished.Task;

    public bool IsAborted => aborting.IsCancellationRequested;

    public TimeSpan SilentFor => transport is PollingSocketStream socket ? socket.SilentFor : TimeSpan.Zero;

    public void Start()
    {
        try
        {
            options.Threads.Start($"nbd-{Id}", Run);
        }
        catch (IOException e)
        {
            // The process has reached its thread limit.
            log.ConnectionFault(Id, Peer, e);
            leaveHandshake();
            End();
        }
    }

    public void Abort()
    {
        NoteEnd(NbdClientState.Cut);

        // Close the transport first. The client must not see the error of an aborted request, because it may reconnect and retry.
        if (transport is IAbortable abortable)
        {
            abortable.Abort();
        }
        else
        {
            transport.Dispose();
        }

        aborting.Cancel();
        session?.Close();
    }

    /// <summary>
    /// Aborts and returns true if the client has disconnected. The connection's thread would notice that only after reading all buffered
    /// requests.
    /// </summary>
    public bool EndIfClientIsGone()
    {
        if (!clientDisconnected && transport is IAbortable { IsPeerGone: true })
        {
            NoteEnd(NbdClientState.Left);
            clientDisconnected = true;
            Abort();
        }

        return clientDisconnected;
    }

    /// <summary>
    /// Another connection calls this before its first request or change. Waits until this client is proven alive, is gone, or has no
    /// pending request.
    /// </summary>
    public void WaitUntilProbedOrIdle(long entry)
    {
        // Without a session, no request has started. The client is probed before its first one.
        if (DetectsDisconnectLate && Volatile.Read(ref session) is { } current && replies is { } queue)
        {
            current.RequireProbe(entry);
            while (current.HasUnprobedRequests(entry) && !clientDisconnected)
            {
                current.WaitUntilPumpedOrProbed(entry);
                ProbeClient(current, queue, () => !current.HasPending || !current.HasUnprobedRequests(entry));
            }
        }
    }

    public Task<bool> ProveAliveAsync()
    {
        if (!DetectsDisconnectLate)
        {
            return Task.FromResult(!IsAborted && !EndIfClientIsGone());
        }

        TaskCompletionSource<bool> isAlive = new(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            options.Threads.Start($"nbd-{Id}-probe", () => isAlive.SetResult(TryProbeOnce()));
            return isAlive.Task;
        }
        catch (IOException e)
        {
            log.ConnectionFault(Id, Peer, e);
            return Task.FromResult(false);
        }
    }

    public void AnnounceStop() => Volatile.Read(ref session)?.AnnounceStop();

    /// <summary>Stops reading requests, replies to the pending ones, and closes.</summary>
    public void BeginDrain()
    {
        NoteEnd(NbdClientState.Cut);
        draining = true;
        if (session is not { } current)
        {
            Abort();
            return;
        }

        current.Close();
        if (transport is IAbortable abortable)
        {
            abortable.EndReceiving();
        }
        else
        {
            transport.Dispose();
        }
    }

    private void NoteEnd(NbdClientState how) => Interlocked.CompareExchange(ref state, how, NbdClientState.Connected);

    /// <summary>Over TCP, the cause may also be the network.</summary>
    private void AbortAfterFailedSend()
    {
        if (state == NbdClientState.Connected && transport is IAbortable { DetectsDisconnectLate: false, IsPeerGone: true })
        {
            NoteEnd(NbdClientState.Left);
        }

        Abort();
    }

    private void Run()
    {
        try
        {
            if (NegotiateCounted() is { } negotiated)
            {
                Transmit(negotiated);
            }
        }
        catch (Exception e)
        {
            log.ConnectionFault(Id, Peer, e);
        }
        finally
        {
            End();
        }
    }

    private void End()
    {
        NoteEnd(NbdClientState.Cut);
        transport.Dispose();
        opened?.End();
        Export?.Remove(this);
        options.Connections.Leave(this);
        ended(this);
        finished.SetResult();
    }

    private NegotiatedSession? NegotiateCounted()
    {
        try
        {
            return Negotiate();
        }
        finally
        {
            leaveHandshake();
        }
    }

    private NegotiatedSession? Negotiate()
    {
        using ITimer limit = time.CreateTimer(_ => TimeOutHandshake(), null, options.HandshakeTimeout, Timeout.InfiniteTimeSpan);
        try
        {
            ServerHandshake handshake = new(transport, Peer, options.Tls, exports, new(logger, Id), TryEnter, aborting.Token);
            NegotiatedSession? negotiated = handshake.Run();
            Peer = handshake.Peer;
            return negotiated;
        }
        catch (Exception) when (handshakeTimedOut)
        {
            log.HandshakeTimedOut(Id, Peer);
        }
        catch (Exception e) when (e is HandshakeException or IOException or ObjectDisposedException or OperationCanceledException)
        {
            log.HandshakeFailed(Id, Peer, e.Message);
        }

        return null;
    }

    /// <summary>After this call, <see cref="NbdExport.DisconnectAllAsync"/> closes this connection and waits for it.</summary>
    private EnterResult TryEnter(NbdExport export, string name, NbdPeer peer)
    {
        if (draining || aborting.IsCancellationRequested)
        {
            return EnterResult.Closed;
        }

        // Check the export's limit first, so that a rejected connection does not evict another one.
        int maxCount = options.MaxConnectionsPerExport ?? int.MaxValue;
        if (export.Connections.Count >= maxCount || !options.Connections.TryEnter(this, export))
        {
            return EnterResult.Full;
        }

        (Peer, ExportName) = (peer, name);
        Info = new NbdConnectionInfo(Id, peer, time.GetUtcNow());
        Export = export;
        EnterResult result = export.TryAdd(this, maxCount);
        if (result == EnterResult.Entered && !TryOpenDevice(export))
        {
            export.Remove(this);
            result = EnterResult.Closed;
        }

        if (result != EnterResult.Entered)
        {
            Export = null;
            options.Connections.Leave(this);
        }

        return result;
    }

    private bool TryOpenDevice(NbdExport export)
    {
        try
        {
            opened = export.Open is { } open ? options.Threads.Await(open(this, aborting.Token)) : null;
            return true;
        }
        catch (IOException e)
        {
            log.HandshakeFailed(Id, Peer, e.Message);
            return false;
        }
    }

    private void TimeOutHandshake()
    {
        handshakeTimedOut = true;
        Abort();
    }

    private void Transmit(NegotiatedSession negotiated)
    {
        NbdExport export = negotiated.Export;
        NbdSessionCounters counters = export.Metrics.Attach();
        IClientDevice? client = opened ?? (export.Device as IMultiClientDevice)?.OpenClient();
        opened = null;
        negotiated = client is null ? negotiated : negotiated with { Device = client };
        using ReplyQueue replies = new(negotiated.Stream, negotiated.Format, export.Memory, AbortAfterFailedSend);
        this.replies = replies;
        TransmissionSession current = new(negotiated, replies, counters, logger, options, DetectsDisconnectLate ? Entry : null)
        {
            DeviceShutDown = export.DisconnectsOnShutdown ? Abort : null,
        };

        // Full fence: either Abort or BeginDrain sees the session, or the check below sees their flag. Otherwise requests that are
        // buffered in the socket could run after the abort.
        Interlocked.Exchange(ref session, current);
        string reason = "the export was closed";
        try
        {
            if (!draining && !aborting.IsCancellationRequested)
            {
                log.TransmissionStarted(Id, Peer, export.Name, negotiated.Format.ToString());
                reason = Loop(negotiated.Stream, current, replies);
                NoteEnd(current.Fault is null ? NbdClientState.Left : NbdClientState.Cut);
            }
        }
        finally
        {
            NoteEnd(NbdClientState.Cut);
            bool isDrained = draining && !clientDisconnected;
            clientDisconnected = true;
            current.Close();
            if (isDrained)
            {
                // The client waits for its replies until the drain times out. Use the thread pool, because the caller of Abort holds
                // locks.
                aborting.Token.Register(() => ThreadPool.QueueUserWorkItem(_ => client?.End()));
            }
            else
            {
                client?.End();
            }

            current.WaitUntilIdle();
            export.EndRequests(this, options.Threads);
            using ITimer linger = time.CreateTimer(_ => Abort(), null, LingerLimit, Timeout.InfiniteTimeSpan);
            replies.FinishSending();
            export.Metrics.Detach(counters);
            log.TransmissionEnded(Id, Peer, export.Name, current.Fault ?? reason);
            if (negotiated.Stream is TlsServerStream tls)
            {
                tls.Dispose();
            }
        }
    }

    /// <summary>Exclusive exports need no probe, because a new connection closes the older ones.</summary>
    private bool DetectsDisconnectLate => transport is IAbortable { DetectsDisconnectLate: true } && Export is { Access: null };

    /// <summary>Sends data and waits for its TCP acknowledgement. Aborts the connection if the client is dead.</summary>
    private void ProbeClient(TransmissionSession session, ReplyQueue replies, Func<bool> isObsolete, bool isOwner = false)
    {
        if (!session.TryBeginProbe(isObsolete, takesTurn: isOwner))
        {
            return;
        }

        long entries = 0;
        bool? lives = null;
        try
        {
            bool probeSent;
            do
            {
                entries = Export!.Entries;
                probeSent = replies.TrySendProbe(isOwner);
            }
            while (!probeSent && session.WaitUntilCanProbe(isOwner));

            lives = probeSent ? ((IAbortable)transport).WaitUntilAcknowledged(isObsolete) : isObsolete() ? null : false;
        }
        finally
        {
            session.EndProbe(lives == true ? entries : null);
        }

        if (lives == false)
        {
            clientDisconnected = true;
            Abort();
        }
    }

    /// <summary>Unlike <see cref="ProbeClient"/>, this never waits for a reply, because the caller holds the requests.</summary>
    private bool TryProbeOnce()
    {
        try
        {
            return replies is { } queue && queue.TrySendProbe(isOwner: false)
                && ((IAbortable)transport).WaitUntilAcknowledged(() => IsAborted) == true;
        }
        catch (ObjectDisposedException)
        {
            return false;
        }
    }

    private string Loop(Stream stream, TransmissionSession session, ReplyQueue replies)
    {
        const string ClientClosed = "the client disconnected";
        bool hasBegun = false;
        session.NeedsFence = true;
        try
        {
            while (true)
            {
                switch (session.Pump())
                {
                    case PumpResult.NeedBytes:
                        if (stream.CanTimeout)
                        {
                            stream.ReadTimeout = session.HoldsSharedMemory ? (int)options.SendStall.TotalMilliseconds : Timeout.Infinite;
                        }

                        int received = stream.Read(session.ReceiveSpace.Span);
                        if (received == 0)
                        {
                            return ClientClosed;
                        }

                        if (!hasBegun && !Export!.TryBeginRequests(this, session, options.Threads))
                        {
                            return ClientClosed;
                        }

                        hasBegun = true;
                        session.Received(received);
                        break;
                    case PumpResult.NeedFence:
                        if (!Export!.TryBeginChanges(this, session, options.Threads))
                        {
                            return ClientClosed;
                        }

                        session.NeedsFence = false;
                        break;
                    case PumpResult.NeedProbe:
                        ProbeClient(session, replies, () => IsAborted || !session.NeedsProbe, isOwner: true);
                        if (clientDisconnected)
                        {
                            return "the client failed the liveness probe after another client connected";
                        }

                        break;
                    case PumpResult.Blocked:
                        session.WaitUntilUnblocked();
                        if (EndIfClientIsGone())
                        {
                            return ClientClosed;
                        }

                        break;
                    default:
                        return "the client sent NBD_CMD_DISC, or the server closed the connection";
                }
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            // A client that ends with unread replies resets the connection.
            bool isReset = e.InnerException is SocketException { SocketErrorCode: SocketError.ConnectionReset };
            NoteEnd(isReset ? NbdClientState.Left : NbdClientState.Cut);
            return e.Message;
        }
    }
}
