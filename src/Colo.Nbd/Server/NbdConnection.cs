using System.Net.Security;
using Colo.Blocks;
using Colo.Nbd.Handshake;
using Colo.Nbd.Transmission;
using Colo.Nbd.Wire;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Server;

/// <summary>
/// One client from accept to close, on a thread of its own: handshake, then the transmission loop. A fault of this client, or of
/// ours while serving it, ends this connection and nothing else.
/// </summary>
internal sealed class NbdConnection
{
    /// <summary>For the last replies of a connection that has ended; a client that does not read them by then never will.</summary>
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
    private volatile ReplyQueue? replies;
    private volatile bool handshakeTimedOut;
    private volatile bool draining;
    private volatile bool clientHasLeft;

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

    /// <summary>Set when it enters an export.</summary>
    public NbdConnectionInfo? Info { get; private set; }

    /// <summary>The how manieth connection of its export it is.</summary>
    public long Entry { get; set; }

    /// <summary>Requests of this connection may be with the device. Guarded by its export.</summary>
    public bool HasRequests { get; set; }

    /// <summary>On whose list it is: from just before GO is answered until the end.</summary>
    public NbdExport? Export { get; private set; }

    /// <summary>Ends when the thread has ended: no request of this connection is with the device any more. Never faults.</summary>
    public Task Finished => finished.Task;

    public bool IsAborted => aborting.IsCancellationRequested;

    public void Start()
    {
        try
        {
            options.Threads.Start($"nbd-{Id}", Run);
        }
        catch (Exception e) when (e is OutOfMemoryException or ThreadStartException)
        {
            // The process may have no more threads.
            NbdServerLog.ConnectionFault(logger, Id, Peer, e);
            leaveHandshake();
            End();
        }
    }

    /// <summary>Ends the connection now; what the device still works on is waited for by the thread, not by the caller.</summary>
    public void Abort()
    {
        // First the transport: what the device answers to an aborted request is not for the client, which may connect again and repeat it.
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
    /// True if no further request of this connection begins. Its thread learns that the client is gone when it has read all that the client
    /// had sent, which may take long if the device is slow; here it is known at once.
    /// </summary>
    public bool EndIfClientIsGone()
    {
        if (!clientHasLeft && transport is IAbortable { IsPeerGone: true })
        {
            clientHasLeft = true;
            Abort();
        }

        return clientHasLeft;
    }

    /// <summary>Called by a later connection before its first request. Returns when this client is known to live, or to be gone, or has no request with the device.</summary>
    public void Settle(long entry)
    {
        // One without a session has begun nothing, and is doubted when it does.
        if (HearsEndLate && Volatile.Read(ref session) is { } current && replies is { } queue)
        {
            current.Doubt(entry);
            while (current.MayWorkForTheDead(entry) && !clientHasLeft)
            {
                current.WaitUntilPumped();
                ProveAlive(current, queue, () => !current.HasPending || !current.MayWorkForTheDead(entry));
            }
        }
    }

    /// <summary>No further request is begun; those that were are answered, then the connection closes.</summary>
    public void BeginDrain()
    {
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
            NbdServerLog.ConnectionFault(logger, Id, Peer, e);
        }
        finally
        {
            End();
        }
    }

    private void End()
    {
        transport.Dispose();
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

    /// <summary>From here on <see cref="NbdExport.DisconnectAllAsync"/> ends this connection and waits for it.</summary>
    private EnterResult TryEnter(NbdExport export, NbdPeer peer)
    {
        if (draining || aborting.IsCancellationRequested)
        {
            return EnterResult.Closed;
        }

        // Looked at first, so that a connection that is refused costs nobody else one.
        int most = options.MaxConnectionsPerExport ?? int.MaxValue;
        if (export.Connections.Count >= most || !options.Connections.TryEnter(this, export))
        {
            return EnterResult.Full;
        }

        Peer = peer;
        Info = new NbdConnectionInfo(Id, peer, time.GetUtcNow());
        Export = export;
        EnterResult result = export.TryAdd(this, most);
        if (result != EnterResult.Entered)
        {
            Export = null;
            options.Connections.Leave(this);
        }

        return result;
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
        IClientDevice? client = (export.Device as IMultiClientDevice)?.OpenClient();
        negotiated = client is null ? negotiated : negotiated with { Device = client };
        using ReplyQueue replies = new(negotiated.Stream, negotiated.Format, Abort);
        this.replies = replies;
        TransmissionSession current = new(negotiated, replies, counters, logger, options, HearsEndLate ? Entry : null);

        // A fence, then the look below: either an Abort or BeginDrain sees the session and closes it, or its sign is seen here. Else
        // what the client sent early, and the socket still holds, would be served after the cut.
        Interlocked.Exchange(ref session, current);
        string reason = "the export was closed";
        try
        {
            if (!draining && !aborting.IsCancellationRequested)
            {
                log.TransmissionStarted(Id, Peer, export.Name, negotiated.Format.ToString());
                reason = Loop(negotiated.Stream, current, replies);
            }
        }
        finally
        {
            bool isDrained = draining && !clientHasLeft;
            clientHasLeft = true;
            current.Close();
            if (isDrained)
            {
                // The client still waits for its answers. It loses them when the drain takes too long. Not on the caller's thread, which holds locks.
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
            if (negotiated.Stream is SslStream tls)
            {
                tls.Dispose();
            }
        }
    }

    /// <summary>Where a new connection cuts the former ones anyway, none has to be doubted.</summary>
    private bool HearsEndLate => transport is IAbortable { HearsEndLate: true } && Export is { Access: null };

    /// <summary>Asks the client's machine whether the client lives. If it does not, none of its requests may begin any more.</summary>
    private void ProveAlive(TransmissionSession session, ReplyQueue replies, Func<bool> isMoot, bool isOwner = false)
    {
        if (!session.TryBeginAsking(isMoot, takesTurn: isOwner))
        {
            return;
        }

        long entries = 0;
        bool? lives = null;
        try
        {
            bool hasAsked;
            do
            {
                entries = Export!.Entries;
                hasAsked = replies.TrySendSomething();
            }
            while (!hasAsked && session.WaitForAnswer());

            lives = hasAsked ? ((IAbortable)transport).WaitUntilTaken(isMoot) : isMoot() ? null : false;
        }
        finally
        {
            session.EndAsking(lives == true ? entries : null);
        }

        if (lives == false)
        {
            clientHasLeft = true;
            Abort();
        }
    }

    private string Loop(Stream stream, TransmissionSession session, ReplyQueue replies)
    {
        const string ClientClosed = "the client closed it";
        bool hasBegun = false;
        try
        {
            while (true)
            {
                switch (session.Pump())
                {
                    case PumpResult.NeedBytes:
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
                    case PumpResult.Doubted:
                        ProveAlive(session, replies, () => IsAborted || !session.IsDoubted, isOwner: true);
                        if (clientHasLeft)
                        {
                            return "its client was gone when another connection came";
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
                        return "the client disconnected, or we closed it";
                }
            }
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            return e.Message;
        }
    }
}
