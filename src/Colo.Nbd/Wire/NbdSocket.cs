using System.Net.Sockets;

namespace Colo.Nbd.Wire;

/// <summary>What the client and the server both do with their sockets.</summary>
internal static class NbdSocket
{
    /// <summary>A large read, or a whole batch, then needs few sends. TCP sizes its buffers itself.</summary>
    private const int UnixSendBufferBytes = 1 << 20;

    /// <param name="peerSilence">See <see cref="TcpKeepAlive"/>. Null keeps the kernel's default of hours.</param>
    public static void Configure(Socket socket, TimeSpan? peerSilence)
    {
        socket.Blocking = false;
        if (socket.ProtocolType != ProtocolType.Tcp)
        {
            socket.SendBufferSize = UnixSendBufferBytes;
            return;
        }

        socket.NoDelay = true;
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, optionValue: true);
        if (peerSilence is { } silence)
        {
            TcpKeepAlive.Limit(socket, silence);
        }
    }

    public static void ShutDown(Socket? socket, SocketShutdown how)
    {
        try
        {
            socket?.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // Already closed.
        }
    }
}
