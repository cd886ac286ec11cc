using System.Net;
using System.Net.Sockets;
using static Colo.Linux.Netlink;

namespace Colo.Linux;

/// <summary>The kernel's table of hardware addresses, see ip-neighbour(8).</summary>
public static class Neighbours
{
    private const ushort DeleteNeighbour = 29, GetNeighbours = 30;
    private const ushort Destination = 1;

    /// <summary>NUD_INCOMPLETE.</summary>
    private const ushort Unresolved = 1;

    /// <summary>The size of ndmsg, and the offsets of its interface index and its state.</summary>
    private const int HeadBytes = 12, IndexAt = 4, StateAt = 8;

    /// <summary>Drops the packets that wait for a neighbour's hardware address. A known address stays. It needs NET_ADMIN.</summary>
    /// <exception cref="IOException">The table cannot be read.</exception>
    public static void DropWaitingPackets(IPAddress neighbour, int interfaceIndex)
    {
        byte[] address = neighbour.GetAddressBytes();
        byte[] head = [(byte)(neighbour.AddressFamily == AddressFamily.InterNetwork ? 2 : 10), .. new byte[HeadBytes - 1]];
        if (List(GetNeighbours, head).Find(IsWaiting) is { } entry)
        {
            // If this fails, the kernel has ended the wait itself.
            _ = Change(DeleteNeighbour, flags: 0, [.. entry.AsSpan(0, HeadBytes), .. Attribute(Destination, address)]);
        }

        bool IsWaiting(byte[] entry) =>
            BitConverter.ToInt32(entry, IndexAt) == interfaceIndex
            && BitConverter.ToUInt16(entry, StateAt) == Unresolved
            && Find(entry.AsSpan(HeadBytes), Destination).SequenceEqual(address);
    }
}
