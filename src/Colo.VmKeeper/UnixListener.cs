using System.Net.Sockets;

namespace Colo.VmKeeper;

internal static class UnixListener
{
    public static Socket Open(string path, SocketType type = SocketType.Stream)
    {
        File.Delete(path);
        Socket listener = new(AddressFamily.Unix, type, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(path));
        listener.Listen();
        return listener;
    }
}
