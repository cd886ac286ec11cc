using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Requests to the kernel's network configuration, see rtnetlink(7).</summary>
internal static class Netlink
{
    public const ushort Replace = 0x100, Exclusive = 0x200, Create = 0x400;

    /// <summary>NLA_F_NESTED, a flag in the type of an attribute.</summary>
    public const ushort Nested = 0x8000;

    /// <summary>The protocol NETLINK_NETFILTER.</summary>
    public const int Netfilter = 12;

    private const int AfNetlink = 16;
    private const int SockRawCloexec = 3 | 0x80000;
    private const int NetlinkRoute = 0;
    private const ushort Request = 1, Acknowledge = 4, Dump = 0x300;
    private const ushort ErrorMessage = 2, DoneMessage = 3;

    /// <summary>The sizes of nlmsghdr and nlattr.</summary>
    private const int HeaderBytes = 16, AttributeHeaderBytes = 4;

    /// <summary>The kernel sends no larger part of a dump.</summary>
    private const int MaxAnswerBytes = 32 << 10;

    /// <returns>0, or an errno.</returns>
    public static int Change(ushort type, ushort flags, ReadOnlySpan<byte> body, int protocol = NetlinkRoute) =>
        Call(protocol, type, (ushort)(flags | Acknowledge), body, _ => { });

    /// <summary>Returns the body of each object of a kind. The kernel may ignore the filter in the request's body.</summary>
    /// <exception cref="IOException">The kernel has refused the request.</exception>
    public static List<byte[]> List(ushort type, ReadOnlySpan<byte> body)
    {
        List<byte[]> found = [];
        Visit(type, body, one => found.Add(one.ToArray()));
        return found;
    }

    /// <summary>Like <see cref="List"/>, for a table that may be too large to keep.</summary>
    /// <exception cref="IOException">The kernel has refused the request.</exception>
    public static void Visit(ushort type, ReadOnlySpan<byte> body, Action<ReadOnlySpan<byte>> visit, int protocol = NetlinkRoute)
    {
        if (Call(protocol, type, Dump, body, visit) is not 0 and var errno)
        {
            throw new IOException(Marshal.GetPInvokeErrorMessage(errno));
        }
    }

    /// <summary>An attribute is padded to four bytes.</summary>
    public static byte[] Attribute(ushort type, ReadOnlySpan<byte> value) =>
    [
        .. BitConverter.GetBytes((ushort)(AttributeHeaderBytes + value.Length)), .. BitConverter.GetBytes(type),
        .. value, .. new byte[-value.Length & 3],
    ];

    /// <summary>Returns the value of the first attribute of this type, or nothing.</summary>
    public static ReadOnlySpan<byte> Find(ReadOnlySpan<byte> attributes, ushort type)
    {
        while (attributes.Length >= AttributeHeaderBytes && BitConverter.ToUInt16(attributes) is >= AttributeHeaderBytes and var length)
        {
            if ((BitConverter.ToUInt16(attributes[2..]) & ~Nested) == type)
            {
                return attributes[AttributeHeaderBytes..length];
            }

            attributes = attributes[Math.Min(attributes.Length, Padded(length))..];
        }

        return [];
    }

    private static int Call(int protocol, ushort type, ushort flags, ReadOnlySpan<byte> body, Action<ReadOnlySpan<byte>> visit)
    {
        byte[] request = [.. new byte[HeaderBytes], .. body];
        MemoryMarshal.Write(request, request.Length);
        MemoryMarshal.Write(request.AsSpan(4), type);
        MemoryMarshal.Write(request.AsSpan(6), (ushort)(flags | Request));
        using FileDescriptor socket = new(Libc.OpenSocket(AfNetlink, SockRawCloexec, protocol));
        if (socket.IsInvalid || Libc.Send(socket, request, request.Length, 0) < 0)
        {
            return Marshal.GetLastPInvokeError();
        }

        // The kernel queues each answer before the previous call returns, so no signal can interrupt recv.
        Span<byte> buffer = stackalloc byte[MaxAnswerBytes];
        while ((int)Libc.Receive(socket, buffer, buffer.Length, 0) is > 0 and var received)
        {
            for (Span<byte> rest = buffer[..received]; rest.Length >= HeaderBytes;)
            {
                int length = BitConverter.ToInt32(rest);
                if (BitConverter.ToUInt16(rest[4..]) is ErrorMessage or DoneMessage)
                {
                    return -BitConverter.ToInt32(rest[HeaderBytes..]);
                }

                visit(rest[HeaderBytes..length]);
                rest = rest[Math.Min(rest.Length, Padded(length))..];
            }
        }

        return Marshal.GetLastPInvokeError();
    }

    private static int Padded(int length) => (length + 3) & ~3;
}
