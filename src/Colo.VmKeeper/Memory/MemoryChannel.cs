using System.Net;
using System.Net.Sockets;
using Colo.Linux.Devices;

namespace Colo.VmKeeper;

/// <summary>
/// The connection for the memory and the checkpoints. The keepers open it and pass it to their QEMUs, because QEMU leaves Nagle's
/// algorithm on. Each checkpoint would then wait twice for a delayed acknowledgement. If the nodes share a replication network, it leads
/// through their agents instead, see <see cref="VmDirectory.MemorySocket"/>.
/// </summary>
internal sealed class MemoryChannel(VmDirectory directory) : IDisposable
{
    private const string Name = "memory";

    /// <summary>The oldest connection without a proof makes room for a new one, so that a stranger cannot occupy the port.</summary>
    private const int MaxCallers = 64;

    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The agent connects with its next order, and gives the other agent 3 s.</summary>
    private static readonly TimeSpan RelayTimeout = TimeSpan.FromSeconds(5);

    private readonly byte[] hello = new byte[TlsHello.MaxRecordBytes];

    /// <summary>The connections that have not proved the key yet, oldest first.</summary>
    private readonly List<Socket> callers = [];
    private Socket[] listeners = [];
    private byte[] key = [];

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
        key = Convert.FromHexString(endpoint.Key);
        Socket direct = ListeningPorts.Listen(IPAddress.Parse(endpoint.Address));
        listeners = [direct, UnixListener.Open(directory.MemorySocket)];
        (endpoint.MigrationPort, endpoint.AcceptsRelay) = (((IPEndPoint)direct.LocalEndPoint!).Port, true);
    }

    /// <summary>Does nothing until a connection proves the key. QEMU takes only one, and fails if that is a stranger's.</summary>
    public async Task TryReceiveAsync(QmpClient monitor, CancellationToken token)
    {
        foreach (Socket listener in listeners)
        {
            for (int accepted = 0; accepted < MaxCallers && listener.Poll(TimeSpan.Zero, SelectMode.SelectRead); accepted++)
            {
                callers.Add(await AcceptAsync(listener, token));
            }
        }

        using Socket? primary = TakePrimary();
        if (primary is not null)
        {
            Dispose();
            await PassAsync(monitor, primary, "migrate-incoming", token);
        }
    }

    public void Dispose()
    {
        Array.ForEach([.. listeners, .. callers], socket => socket.Dispose());
        listeners = [];
        callers.Clear();
    }

    /// <summary>The oldest proof wins, so a copy of the primary's comes too late.</summary>
    private Socket? TakePrimary()
    {
        foreach (Socket caller in callers.ToArray())
        {
            bool? isProved = Proves(caller);
            if (isProved is not null || callers.Count > MaxCallers)
            {
                callers.Remove(caller);
                if (isProved == true)
                {
                    return caller;
                }

                caller.Dispose();
            }
        }

        return null;
    }

    /// <summary>Null if more bytes must arrive. They stay in the socket for QEMU.</summary>
    private bool? Proves(Socket caller) => !caller.Poll(TimeSpan.Zero, SelectMode.SelectRead) ? null
        : caller.Receive(hello, SocketFlags.Peek, out _) is > 0 and var length ? TlsHello.Proves(hello.AsSpan(0, length), key)
        : false;

    private static async Task<Socket?> TryRelayAsync(string path, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(RelayTimeout);
        Socket? socket = null;
        bool isConfirmed = false;
        try
        {
            using Socket listener = UnixListener.Open(path);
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
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(ConnectTimeout);
        try
        {
            return await StreamSocket.ConnectAsync(secondary, limit.Token);
        }
        catch (OperationCanceledException e) when (!token.IsCancellationRequested)
        {
            throw new IOException($"{secondary} cannot be reached", e);
        }
    }

    private static async Task PassAsync(QmpClient monitor, Socket socket, string command, CancellationToken token)
    {
        if (socket.AddressFamily != AddressFamily.Unix)
        {
            socket.NoDelay = true;

            // QEMU cannot cut its TLS handshake, and a dead node closes nothing. The kernel gives up after 35 s.
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, 15);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, 5);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, 4);
        }

        await monitor.PassAsync(Name, socket.SafeHandle, token);

        // QEMU makes each descriptor that it receives blocking. Its TLS handshake would then stop its main loop while the peer hangs.
        DescriptorSocket.SetNonBlocking(socket.SafeHandle);

        // Socket.Dispose could shut the connection down, and would change the blocking mode, which QEMU now shares.
        socket.SafeHandle.Dispose();
        await monitor.RunAsync(command, new() { ["uri"] = $"fd:{Name}" }, token);
    }
}
