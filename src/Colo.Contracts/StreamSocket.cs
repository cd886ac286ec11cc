using System.Net;
using System.Net.Sockets;

namespace Colo.Contracts;

public static class StreamSocket
{
    /// <summary>Connects to a unix socket, or over TCP without Nagle's delay.</summary>
    public static async Task<Socket> ConnectAsync(EndPoint server, CancellationToken token)
    {
        Socket socket = server switch
        {
            UnixDomainSocketEndPoint => new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified),
            IPEndPoint => new(server.AddressFamily, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true },
            _ => new(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true },
        };
        try
        {
            await socket.ConnectAsync(server, token);
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}
