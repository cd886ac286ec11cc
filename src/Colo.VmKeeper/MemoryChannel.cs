using System.Net;
using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.VmKeeper;

/// <summary>
/// The connection for the memory and the checkpoints. The keepers open it and pass it to their QEMUs, because QEMU leaves Nagle's
/// algorithm on. Each checkpoint would then wait twice for a delayed acknowledgement. If the nodes share a replication network, it leads
/// through their agents instead, see <see cref="VmDirectory.MemorySocket"/>.
/// </summary>
internal sealed class MemoryChannel(VmDirectory directory) : IDisposable
{
    private const string Name = "memory";
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The agent connects with its next order, and gives the other agent 3 s.</summary>
    private static readonly TimeSpan RelayTimeout = TimeSpan.FromSeconds(5);

    private Socket[] listeners = [];

    /// <summary>On the primary. Begins to copy the memory.</summary>
    /// <param name="relay">This instance's directory, if its agent offers a relay.</param>
    /// <exception cref="SocketException">The secondary is unreachable.</exception>
    public static async Task SendAsync(QmpClient monitor, IPEndPoint secondary, VmDirectory? relay, CancellationToken token)
    {
        using Socket socket = (relay is null ? null : await TryRelayAsync(relay.MemorySocket, token))
            ?? await ConnectAsync(secondary, token);
        await PassAsync(monitor, socket, "migrate", token);
    }

    /// <summary>On the secondary. Completes the endpoint.</summary>
    public void Listen(VmEndpoint endpoint)
    {
        Dispose();
        IPAddress address = IPAddress.Parse(endpoint.Address);
        Socket direct = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        listeners = [direct, Keeper.Listen(directory.MemorySocket)];
        direct.Bind(new IPEndPoint(address, 0));
        direct.Listen();
        (endpoint.MigrationPort, endpoint.AcceptsRelay) = (((IPEndPoint)direct.LocalEndPoint!).Port, true);
    }

    /// <summary>Does nothing until the primary has connected. QEMU authenticates it.</summary>
    public async Task TryReceiveAsync(QmpClient monitor, CancellationToken token)
    {
        if (Array.Find(listeners, one => one.Poll(TimeSpan.Zero, SelectMode.SelectRead)) is { } listener)
        {
            using Socket socket = await AcceptAsync(listener, token);
            Dispose();
            await PassAsync(monitor, socket, "migrate-incoming", token);
        }
    }

    public void Dispose()
    {
        Array.ForEach(listeners, listener => listener.Dispose());
        listeners = [];
    }

    private static async Task<Socket?> TryRelayAsync(string path, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(RelayTimeout);
        Socket? socket = null;
        bool isConfirmed = false;
        try
        {
            using Socket listener = Keeper.Listen(path);
            socket = await AcceptAsync(listener, limit.Token);
            isConfirmed = await socket.ReceiveAsync(new byte[1], limit.Token) > 0;
        }
        catch (Exception e) when (e is SocketException || (e is OperationCanceledException && !token.IsCancellationRequested))
        {
            // The usual network is better than no protection. The agent logs the cause.
        }
        finally
        {
            (isConfirmed ? null : socket)?.Dispose();
        }

        return isConfirmed ? socket : null;
    }

    private static async Task<Socket> AcceptAsync(Socket listener, CancellationToken token)
    {
        Socket socket = await listener.AcceptAsync(token);
        if (socket.AddressFamily == AddressFamily.Unix)
        {
            // If the agent is gone, the next read fails.
            socket.Send([0], SocketFlags.None, out _);
        }

        return socket;
    }

    private static async Task<Socket> ConnectAsync(IPEndPoint secondary, CancellationToken token)
    {
        Socket socket = new(secondary.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            await socket.ConnectAsync(secondary, token).AsTask().WaitAsync(ConnectTimeout, token);
            return socket;
        }
        catch (Exception e)
        {
            socket.Dispose();
            if (e is TimeoutException)
            {
                throw new IOException($"{secondary} cannot be reached", e);
            }

            throw;
        }
    }

    private static async Task PassAsync(QmpClient monitor, Socket socket, string command, CancellationToken token)
    {
        if (socket.AddressFamily != AddressFamily.Unix)
        {
            socket.NoDelay = true;
        }

        // QEMU's TLS handshake runs in its main loop, and must not block that.
        socket.Blocking = false;
        await monitor.PassAsync(Name, socket.SafeHandle, token);

        // Socket.Dispose could shut the connection down, and would change the blocking mode, which QEMU now shares.
        socket.SafeHandle.Dispose();
        await monitor.RunAsync(command, new() { ["uri"] = $"fd:{Name}" }, token);
    }
}
