using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Colo.Blocks;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Nbd.Server;

/// <summary>One thread per connection. It does not own the exports. Stop it or close the export before disposing a device.</summary>
public sealed class NbdServer : IAsyncDisposable
{
    private static readonly TimeSpan AcceptRetryDelay = TimeSpan.FromMilliseconds(100);

    private readonly NbdServerOptions options;
    private readonly INbdExportProvider exports;
    private readonly ILogger logger;
    private readonly ConnectionLog log;
    private readonly TimeProvider time;
    private readonly ConcurrentDictionary<long, NbdConnection> connections = new();
    private readonly List<Thread> acceptThreads = [];
    private readonly CancellationTokenSource stopping = new();
    private bool started;

    public NbdServer(
        NbdServerOptions options, INbdExportProvider exports, ILogger<NbdServer>? logger = null, TimeProvider? time = null)
    {
        options.Validate();
        this.options = options;
        this.exports = exports;
        this.logger = logger ?? NullLogger<NbdServer>.Instance;
        this.time = time ?? TimeProvider.System;
        log = new(this.logger, options, this.time);
    }

    /// <summary>The bound addresses, in the order of <see cref="NbdServerOptions.Listeners"/>.</summary>
    public IReadOnlyList<EndPoint> Endpoints { get; private set; } = [];

    /// <summary>Includes unfinished handshakes. Tests and the fuzzer use it to find leaked connections, which no client can see.</summary>
    public int ConnectionCount => connections.Count;

    public Task StartAsync(CancellationToken cancellationToken = default)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (started)
        {
            throw new InvalidOperationException("the server is already started");
        }

        started = true;
        List<Socket> listeners = [];
        try
        {
            foreach (NbdListener listener in options.Listeners)
            {
                listeners.Add(ListenerSockets.Open(listener));
            }
        }
        catch
        {
            listeners.ForEach(socket => socket.Dispose());
            throw;
        }

        Endpoints = [.. listeners.Select(socket => socket.LocalEndPoint!)];
        foreach ((NbdListener listener, Socket socket) in options.Listeners.Zip(listeners))
        {
            NbdServerLog.Listening(logger, socket.LocalEndPoint);
            acceptThreads.Add(BackgroundThread.Start("nbd-accept", () => Listen(listener, socket)));
        }

        return Task.CompletedTask;
    }

    /// <summary>Serves an existing stream until it ends, then disposes it. The simulator connects this way.</summary>
    public Task Serve(Stream stream, NbdPeer peer) => Begin(stream, peer, null);

    /// <summary>Serves a connected socket like one that it has accepted, and closes it in the end.</summary>
    public void Serve(Socket socket) => Admit(socket);

    /// <summary>
    /// Stops accepting, drains the connections and flushes the devices. Clients see a disconnect instead of an I/O error, so they can
    /// reconnect. Connections that exceed the timeout are aborted.
    /// </summary>
    public async Task StopAsync(TimeSpan drainTimeout, CancellationToken cancellationToken = default)
    {
        await stopping.CancelAsync();
        foreach (Thread accepting in acceptThreads)
        {
            accepting.Join();
        }

        List<NbdConnection> stopped = [.. connections.Values];
        foreach (NbdConnection connection in stopped)
        {
            connection.BeginDrain();
        }

        try
        {
            await Task.WhenAll(stopped.Select(connection => connection.Finished)).WaitAsync(drainTimeout, time, cancellationToken);
        }
        catch (Exception e) when (e is TimeoutException or OperationCanceledException)
        {
            NbdServerLog.DrainTimedOut(logger, connections.Count, drainTimeout);
            foreach (NbdConnection connection in connections.Values)
            {
                connection.Abort();
            }
        }

        // Collect the exports only now, because a handshake may have finished during BeginDrain.
        foreach (NbdExport export in stopped.Select(connection => connection.Export).OfType<NbdExport>().Distinct())
        {
            if (!export.IsReadOnly && !export.Device.Capabilities.IsReadOnly)
            {
                await export.Device.FlushAsync();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (!stopping.IsCancellationRequested)
        {
            await StopAsync(TimeSpan.FromSeconds(1));
        }

        stopping.Dispose();
    }

    /// <summary>Runs on a dedicated thread, so that a busy thread pool cannot delay clients. Owns the socket.</summary>
    private void Listen(NbdListener listener, Socket first)
    {
        for (Socket? socket = first; socket is not null; socket = ListenAgain(listener))
        {
            // Closing a unix socket deletes its path, so it must come before the next bind.
            using (socket)
            {
                AcceptConnections(socket, (listener as NbdListener.Unix)?.Path);
            }
        }
    }

    /// <summary>Recreates a unix socket whose file was deleted. Returns null when the server stops.</summary>
    private Socket? ListenAgain(NbdListener listener)
    {
        for (bool isFirst = true; !stopping.IsCancellationRequested; isFirst = false)
        {
            try
            {
                Socket socket = ListenerSockets.Open(listener);
                NbdServerLog.SocketRecreated(logger, socket.LocalEndPoint);
                return socket;
            }
            catch (Exception e) when (e is IOException or SocketException or UnauthorizedAccessException)
            {
                if (isFirst)
                {
                    NbdServerLog.SocketNotRecreated(logger, e.Message);
                }

                stopping.Token.WaitHandle.WaitOne(ListenerWait.FileCheckInterval);
            }
        }

        return null;
    }

    /// <summary>Returns when the server stops or the socket's file is missing.</summary>
    private void AcceptConnections(Socket listener, string? path)
    {
        listener.Blocking = false;
        using ListenerWait wait = new(listener, path, stopping.Token);
        while (!wait.HasEnded)
        {
            try
            {
                if (wait.WaitForClient())
                {
                    Admit(listener.Accept());
                }
            }
            catch (SocketException e) when (e.SocketErrorCode == SocketError.WouldBlock || wait.HasEnded)
            {
                // The client disconnected before the accept, or the listener was shut down.
            }
            catch (SocketException e)
            {
                NbdServerLog.AcceptFailed(logger, e);
                stopping.Token.WaitHandle.WaitOne(AcceptRetryDelay); // probably out of descriptors
            }
        }
    }

    private void Admit(Socket accepted)
    {
        try
        {
            IPEndPoint? from = accepted.RemoteEndPoint as IPEndPoint;
            NbdPeer peer = from is null
                ? new(NbdPeer.UnixAddress) { Process = options.IdentifyProcess?.Invoke(accepted) }
                : new(from.ToString());
            _ = Begin(new PollingSocketStream(accepted, options.BusyPoll, options.SendStall, options.PeerSilence), peer, from?.Address);
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            accepted.Dispose();
            NbdServerLog.AcceptFailed(logger, e);
        }
    }

    private Task Begin(Stream stream, NbdPeer peer, IPAddress? address)
    {
        if (stopping.IsCancellationRequested)
        {
            stream.Dispose();
            return Task.CompletedTask;
        }

        NbdConnection? entered = null;
        Action leaveHandshake = options.Handshakes.Enter(
            (object?)address ?? this, options.MaxHandshakesPerAddress, () => Volatile.Read(ref entered)?.Abort(), out bool hasReplaced);
        if (hasReplaced)
        {
            log.HandshakeReplaced(peer);
        }

        NbdConnection connection = new(options, exports, logger, log, time, stream, peer, leaveHandshake, Ended);
        Volatile.Write(ref entered, connection);
        connections[connection.Id] = connection;
        if (stopping.IsCancellationRequested)
        {
            connection.Abort(); // StopAsync may have missed this connection
        }

        connection.Start();
        return connection.Finished;
    }

    private void Ended(NbdConnection connection) => connections.TryRemove(connection.Id, out _);
}
