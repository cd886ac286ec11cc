using System.Runtime.InteropServices;
using System.Text;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Changes net.ipv4.conf.INTERFACE through netlink, because /proc/sys is read-only in a container. It needs NET_ADMIN.</summary>
public static class Ipv4Interface
{
    private const int AfNetlink = 16;
    private const int SockRawCloexec = 3 | 0x80000;
    private const int NetlinkRoute = 0;
    private const ushort RtmSetLink = 19;
    private const ushort RequestWithAck = 1 | 4;
    private const ushort IflaIfName = 3;
    private const ushort IflaAfSpec = 26;
    private const ushort AfInet = 2;
    private const ushort IflaInetConf = 1;

    /// <summary>The sizes of nlmsghdr, ifinfomsg and nlattr.</summary>
    private const int HeaderBytes = 16;
    private const int InterfaceInfoBytes = 16;
    private const int AttributeHeaderBytes = 4;

    /// <exception cref="IOException">The interface or the capability is missing.</exception>
    public static void Enable(string name, Ipv4Setting setting)
    {
        byte[] request =
        [
            .. new byte[HeaderBytes + InterfaceInfoBytes],
            .. Attribute(IflaIfName, Encoding.UTF8.GetBytes(name + '\0')),
            .. Attribute(IflaAfSpec, Attribute(AfInet, Attribute(IflaInetConf, Attribute((ushort)setting, BitConverter.GetBytes(1))))),
        ];
        MemoryMarshal.Write(request, request.Length);
        MemoryMarshal.Write(request.AsSpan(4), RtmSetLink);
        MemoryMarshal.Write(request.AsSpan(6), RequestWithAck);

        // The kernel queues its answer before send returns, so no signal can interrupt recv.
        byte[] answer = new byte[HeaderBytes + sizeof(int)];
        using FileDescriptor socket = new(Libc.OpenSocket(AfNetlink, SockRawCloexec, NetlinkRoute));
        bool isAnswered = !socket.IsInvalid
            && Libc.Send(socket, request, request.Length, 0) >= 0 && Libc.Receive(socket, answer, answer.Length, 0) >= 0;
        int errno = isAnswered ? -BitConverter.ToInt32(answer, HeaderBytes) : Marshal.GetLastPInvokeError();
        if (errno != 0)
        {
            throw new IOException($"{setting} cannot be enabled on {name}: {Marshal.GetPInvokeErrorMessage(errno)}");
        }
    }

    /// <summary>An attribute is padded to four bytes.</summary>
    private static byte[] Attribute(ushort type, byte[] value) =>
    [
        .. BitConverter.GetBytes((ushort)(AttributeHeaderBytes + value.Length)), .. BitConverter.GetBytes(type),
        .. value, .. new byte[-value.Length & 3],
    ];
}

/// <summary>IPV4_DEVCONF in linux/ip.h.</summary>
public enum Ipv4Setting
{
    Forwarding = 1,
    ProxyArp = 3,
}
