using System.Net.Sockets;
using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

public static class SocketPair
{
    /// <summary>AF_UNIX and SOCK_STREAM. SOCK_CLOEXEC has the value of O_CLOEXEC.</summary>
    private const int Unix = 1, Stream = 1;

    /// <summary>Two connected stream sockets. They have no address, so no other process can connect.</summary>
    public static unsafe (Socket First, Socket Second) Create()
    {
        int* descriptors = stackalloc int[2];
        return Libc.SocketPair(Unix, Stream | Constants.O_CLOEXEC, 0, descriptors) == 0
            ? (new(new SafeSocketHandle(descriptors[0], ownsHandle: true)), new(new SafeSocketHandle(descriptors[1], ownsHandle: true)))
            : throw new IOException($"cannot create a socket pair: {Marshal.GetLastPInvokeErrorMessage()}");
    }
}
