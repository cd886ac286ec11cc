using System.Net;
using System.Net.Sockets;

namespace Colo.Nbd.Server;

/// <summary>Where a server listens.</summary>
public abstract record NbdListener
{
    private NbdListener()
    {
    }

    /// <summary>A unix socket. A file left over from a process that died is replaced; a live one is not.</summary>
    /// <param name="Path">At most 107 bytes (sockaddr_un).</param>
    /// <param name="Mode">Who may connect.</param>
    public sealed record Unix(string Path, UnixFileMode Mode = UnixFileMode.UserRead | UnixFileMode.UserWrite) : NbdListener
    {
        /// <summary>Called with the path when the file is there and nobody can connect yet, to change whose it is. An
        /// <see cref="IOException"/> of it is the listener's.</summary>
        public Action<string>? Bound { get; init; }
    }

    /// <summary>TCP; port 0 lets the kernel choose (see <see cref="NbdServer.Endpoints"/>).</summary>
    public sealed record Tcp(IPEndPoint EndPoint) : NbdListener;
}

/// <summary>Turns a <see cref="NbdListener"/> into listening sockets.</summary>
internal static class ListenerSockets
{
    /// <summary>SOL_SOCKET and SO_REUSEADDR, as Linux numbers them.</summary>
    private const int SolSocket = 1;
    private const int SoReuseAddress = 2;

    public static Socket Open(NbdListener listener) => listener switch
    {
        NbdListener.Unix unix => OpenUnix(unix),
        NbdListener.Tcp tcp => OpenTcp(tcp.EndPoint),
        _ => throw new ArgumentException($"unknown listener {listener}", nameof(listener)),
    };

    private static Socket OpenUnix(NbdListener.Unix unix)
    {
        RemoveStale(unix.Path);
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            socket.Bind(new UnixDomainSocketEndPoint(unix.Path));
            if (!OperatingSystem.IsWindows())
            {
                File.SetUnixFileMode(unix.Path, unix.Mode); // before listen: until then nobody can connect
            }

            unix.Bound?.Invoke(unix.Path);

            socket.Listen();
            return socket;
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            socket.Dispose();
            throw new IOException($"cannot listen on unix socket {unix.Path}: {e.Message}", e);
        }
    }

    /// <summary>A socket file that nobody listens on is what a killed process leaves behind.</summary>
    private static void RemoveStale(string path)
    {
        if (!File.Exists(path))
        {
            return;
        }

        using Socket probe = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            probe.Connect(new UnixDomainSocketEndPoint(path));
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ConnectionRefused)
        {
            File.Delete(path);
            return;
        }
        catch (SocketException e)
        {
            throw new IOException($"cannot listen on {path}: it exists and is no unix socket of ours ({e.Message})", e);
        }

        throw new IOException($"cannot listen on {path}: another process serves there");
    }

    private static Socket OpenTcp(IPEndPoint endPoint)
    {
        Socket socket = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            // Raw: SocketOptionName.ReuseAddress sets SO_REUSEPORT as well, and two agents could then share one port.
            socket.SetRawSocketOption(SolSocket, SoReuseAddress, BitConverter.GetBytes(1));
            socket.Bind(endPoint);
            socket.Listen();
            return socket;
        }
        catch (SocketException e)
        {
            socket.Dispose();
            throw new IOException($"cannot listen on {endPoint}: {e.Message}", e);
        }
    }
}
