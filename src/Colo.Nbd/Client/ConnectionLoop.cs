using System.Net.Sockets;
using Colo.Blocks;

namespace Colo.Nbd.Client;

internal sealed class ConnectionLoop : IAsyncDisposable
{
    /// <summary>Time that the server gets after NBD_CMD_DISC to send its last replies.</summary>
    private static readonly TimeSpan CloseGrace = TimeSpan.FromMilliseconds(500);

    private readonly NbdClientOptions options;
    private readonly RequestPipeline pipeline;
    private readonly byte[] receiveBuffer;
    private readonly TaskCompletionSource<NbdExportInfo> opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource finished = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Lock stateGate = new();
    private ITimer? timeoutTimer;
    private ClientTransport? transport;
    private volatile ReplyReceiver? receiver;
    private volatile bool timedOut;
    private int disposed;

    public ConnectionLoop(NbdClientOptions options, RequestPipeline pipeline)
    {
        (this.options, this.pipeline) = (options, pipeline);
        receiveBuffer = GC.AllocateUninitializedArray<byte>(options.ReceiveBufferBytes);
    }

    public event EventHandler<NbdClientStateChange>? StateChanged;

    public NbdClientState State { get; private set; } = NbdClientState.Connecting;

    public NbdClientException? LastError { get; private set; }

    public async Task<NbdExportInfo> StartAsync(CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        try
        {
            options.Threads.Start("nbd-client " + options.Endpoint, () => Run(cancellationToken));
        }
        catch (IOException e)
        {
            throw new NbdClientException(NbdClientErrorKind.Unreachable, $"{options.Endpoint}: {e.Message}");
        }

        try
        {
            return await opened.Task;
        }
        catch
        {
            await finished.Task;
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref disposed, 1) != 0)
        {
            await finished.Task;
            return;
        }

        pipeline.BeginClose();
        try
        {
            await finished.Task.WaitAsync(CloseGrace, options.TimeProvider);
        }
        catch (TimeoutException)
        {
            Volatile.Read(ref transport)?.Abort();
            await finished.Task;
        }

        if (State != NbdClientState.Closed)
        {
            Enter(NbdClientEvent.Disposed, reason: null);
        }
    }

    public void Abort() => Volatile.Read(ref transport)?.Abort();

    public bool IsPeerGone => Volatile.Read(ref transport) is { IsPeerGone: true };

    public SilenceWatch? Silence => Volatile.Read(ref transport)?.Silence;

    private bool IsDisposed => Volatile.Read(ref disposed) != 0;

    private void Run(CancellationToken openCancellation)
    {
        try
        {
            NbdExportInfo export = Open(openCancellation);
            Enter(NbdClientEvent.HandshakeDone, reason: null);
            NbdClientLog.Connected(options.Logger, options.Endpoint, export.SizeBytes, export.Flags);
            StartTimeoutTimer();
            pipeline.Attach(transport!, export.ExtendedHeaders); // first, or an immediate close would send no NBD_CMD_DISC
            opened.SetResult(export);
            Transmit(export);
        }
        catch (Exception e) when (!opened.Task.IsCompleted)
        {
            transport?.Dispose();
            Enter(NbdClientEvent.Failed, e as NbdClientException);
            pipeline.Close(BlockStatus.IoError);
            opened.SetException(e);
        }
        catch (Exception e)
        {
            // A bug in this client. Fail all pending and future requests.
            transport?.Abort();
            pipeline.Detach();
            transport?.Dispose();
            LastError = new NbdClientException(NbdClientErrorKind.InternalFault, $"{options.Endpoint}: {e.Message}", e);
            Fail(LastError);
        }
        finally
        {
            timeoutTimer?.Dispose();
            finished.SetResult();
        }
    }

    private void Transmit(NbdExportInfo export)
    {
        NbdClientException lost = ReceiveUntilLost(export);
        LastError = lost;
        int inFlight = pipeline.Snapshot().InFlight;
        pipeline.Detach();
        transport!.Dispose();
        if (IsDisposed)
        {
            pipeline.Close(BlockStatus.Shutdown);
            Enter(NbdClientEvent.Disposed, lost);
            return;
        }

        NbdClientLog.ConnectionLost(options.Logger, options.Endpoint, inFlight, lost.Kind, lost);
        Fail(lost);
    }

    private NbdExportInfo Open(CancellationToken cancellationToken)
    {
        ClientTransport fresh = new(options);
        Volatile.Write(ref transport, fresh);
        using HandshakeDeadline deadline = new(fresh, options, cancellationToken);
        return deadline.Run(() => ClientHandshake.Begin(fresh, options).Go());
    }

    private NbdClientException ReceiveUntilLost(NbdExportInfo export)
    {
        receiver = new(pipeline, export, options, receiveBuffer);
        try
        {
            receiver.Run(transport!);
            return Lost("the server closed the connection", inner: null);
        }
        catch (NbdClientException e)
        {
            return e;
        }
        catch (Exception e) when (e is IOException or SocketException or ObjectDisposedException or InvalidOperationException)
        {
            return Lost(e.Message, e);
        }
        finally
        {
            transport!.Abort();
        }
    }

    private NbdClientException Lost(string message, Exception? inner) =>
        IsDisposed ? new(NbdClientErrorKind.Closed, $"{options.Endpoint}: the client was closed", inner)
        : timedOut ? new(NbdClientErrorKind.Timeout, $"{options.Endpoint}: no reply within {options.RequestTimeout}", inner)
        : new(NbdClientErrorKind.Unreachable, $"{options.Endpoint}: {message}", inner);

    private void Fail(NbdClientException reason)
    {
        Enter(NbdClientEvent.Failed, reason);
        NbdClientLog.Failed(options.Logger, options.Endpoint, reason);
        pipeline.Close(BlockStatus.IoError);
    }

    private void StartTimeoutTimer()
    {
        if (options.RequestTimeout is not { } limit)
        {
            return;
        }

        TimeSpan interval = TimeSpan.FromMilliseconds(Math.Max(10, limit.TotalMilliseconds / 4));
        timeoutTimer = options.TimeProvider.CreateTimer(_ => CheckRequestTimeout(limit), state: null, interval, interval);
    }

    private void CheckRequestTimeout(TimeSpan limit)
    {
        TimeSpan age = pipeline.OldestInFlightAge();
        if (age >= limit && State == NbdClientState.Connected && !timedOut && receiver is not { IsDelivering: true })
        {
            NbdClientLog.RequestTimedOut(options.Logger, options.Endpoint, age);
            timedOut = true;
            Volatile.Read(ref transport)?.Abort();
        }
    }

    private void Enter(NbdClientEvent happened, NbdClientException? reason)
    {
        NbdClientState from;
        NbdClientState to;
        lock (stateGate)
        {
            from = State;
            State = to = NbdClientTransitions.Next(from, happened);
        }

        try
        {
            StateChanged?.Invoke(this, new NbdClientStateChange(from, to, reason));
        }
        catch (Exception e)
        {
            // This thread must continue, because it completes the requests.
            NbdClientLog.HandlerThrew(options.Logger, options.Endpoint, e);
        }
    }
}
