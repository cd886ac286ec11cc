using System.Runtime.InteropServices;
using System.Text;
using static Colo.Linux.Netlink;

namespace Colo.Linux;

/// <summary>Changes an interface through netlink, because /proc/sys is read-only in a container. It needs NET_ADMIN.</summary>
public static class Ipv4Interface
{
    private const ushort RtmSetLink = 19;
    private const ushort IflaIfName = 3;
    private const ushort IflaAfSpec = 26;
    private const ushort AfInet = 2;
    private const ushort IflaInetConf = 1;

    /// <summary>The size of ifinfomsg.</summary>
    private const int InterfaceInfoBytes = 16;

    /// <exception cref="IOException">The interface or the capability is missing.</exception>
    public static void SetUp(string name)
    {
        // ifinfomsg ends with the flags and the mask of those that change. IFF_UP is 1.
        byte[] request = [.. new byte[8], .. BitConverter.GetBytes(1), .. BitConverter.GetBytes(1), .. NameOf(name)];
        if (Change(RtmSetLink, flags: 0, request) is not 0 and var errno)
        {
            throw new IOException($"{name} cannot be set up: {Marshal.GetPInvokeErrorMessage(errno)}");
        }
    }

    /// <inheritdoc cref="SetUp"/>
    public static void Enable(string name, Ipv4Setting setting)
    {
        byte[] request =
        [
            .. new byte[InterfaceInfoBytes],
            .. NameOf(name),
            .. Attribute(IflaAfSpec, Attribute(AfInet, Attribute(IflaInetConf, Attribute((ushort)setting, BitConverter.GetBytes(1))))),
        ];
        int errno = Change(RtmSetLink, flags: 0, request);
        if (errno != 0)
        {
            throw new IOException($"{setting} cannot be enabled on {name}: {Marshal.GetPInvokeErrorMessage(errno)}");
        }
    }

    private static byte[] NameOf(string name) => Attribute(IflaIfName, Encoding.UTF8.GetBytes(name + '\0'));
}

/// <summary>IPV4_DEVCONF in linux/ip.h.</summary>
public enum Ipv4Setting
{
    Forwarding = 1,
    ProxyArp = 3,
}
