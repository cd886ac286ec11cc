using System.Net;
using System.Net.Sockets;

namespace Colo.VmKeeper;

/// <summary>
/// The TCP connection for checkpoints. The keepers open it and pass it to their QEMUs, because QEMU leaves Nagle's algorithm on. Each
/// checkpoint would then wait twice for a delayed acknowledgement.
/// </summary>
internal sealed class MemoryChannel : IDisposable
{
    private const string Name = "memory";
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(10);

    private Socket? listener;

    /// <summary>On the primary. Begins to copy the memory.</summary>
    /// <exception cref="SocketException">The secondary is unreachable.</exception>
    public static async Task SendAsync(QmpClient monitor, IPEndPoint secondary, CancellationToken token)
    {
        using Socket socket = new(secondary.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            await socket.ConnectAsync(secondary, token).AsTask().WaitAsync(ConnectTimeout, token);
        }
        catch (TimeoutException e)
        {
            throw new IOException($"{secondary} cannot be reached", e);
        }

        await PassAsync(monitor, socket, "migrate", token);
    }

    /// <summary>On the secondary. Returns the port.</summary>
    public int Listen(IPAddress address)
    {
        Dispose();
        listener = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(address, 0));
        listener.Listen();
        return ((IPEndPoint)listener.LocalEndPoint!).Port;
    }

    /// <summary>Does nothing until the primary has connected. QEMU authenticates it.</summary>
    public async Task TryReceiveAsync(QmpClient monitor, CancellationToken token)
    {
        if (listener?.Poll(TimeSpan.Zero, SelectMode.SelectRead) == true)
        {
            using Socket socket = await listener.AcceptAsync(token);
            Dispose();
            await PassAsync(monitor, socket, "migrate-incoming", token);
        }
    }

    public void Dispose()
    {
        listener?.Dispose();
        listener = null;
    }

    private static async Task PassAsync(QmpClient monitor, Socket socket, string command, CancellationToken token)
    {
        // QEMU's TLS handshake runs in its main loop, and must not block that.
        (socket.NoDelay, socket.Blocking) = (true, false);
        await monitor.PassAsync(Name, socket.SafeHandle, token);

        // Socket.Dispose could shut the connection down, and would change the blocking mode, which QEMU now shares.
        socket.SafeHandle.Dispose();
        await monitor.RunAsync(command, new() { ["uri"] = $"fd:{Name}" }, token);
    }
}
