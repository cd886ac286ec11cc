using System.Net.Sockets;

namespace Colo.Nbd.Wire;

/// <summary>Makes the kernel close a TCP connection whose peer is unreachable, even if the connection is idle.</summary>
internal static class TcpKeepAlive
{
    /// <summary>The kernel counts probes in whole seconds.</summary>
    public static readonly TimeSpan Shortest = TimeSpan.FromSeconds(2);

    /// <summary>TCP_USER_TIMEOUT of tcp(7): how long sent data may stay unacknowledged. .NET has no name for it.</summary>
    private const int UserTimeout = 18;

    /// <summary>Sends a probe each second. The kernel checks the limit when a probe is due. Half a second less makes sure that it acts at
    /// the end of <paramref name="silence"/> and not a second later.</summary>
    public static void Limit(Socket socket, TimeSpan silence)
    {
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, 1);
        socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, 1);
        SetTimeout(socket, silence);
    }

    /// <param name="silence">Null restores the kernel's default.</param>
    public static void SetTimeout(Socket socket, TimeSpan? silence)
    {
        int milliseconds = silence is { } limit ? (int)(limit - TimeSpan.FromMilliseconds(500)).TotalMilliseconds : 0;
        socket.SetRawSocketOption((int)SocketOptionLevel.Tcp, UserTimeout, BitConverter.GetBytes(milliseconds));
    }
}
