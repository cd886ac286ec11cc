using System.Buffers.Binary;
using System.Globalization;
using System.Net;
using System.Net.NetworkInformation;
using static Colo.Linux.Netlink;

namespace Colo.Linux;

/// <summary>The kernel's connection tracking, see conntrack(8) and linux/netfilter/nfnetlink_conntrack.h. It needs NET_ADMIN.</summary>
public static class TrackedConnections
{
    /// <summary>The directory exists while br_netfilter is loaded.</summary>
    private const string BridgeSettings = "/proc/sys/net/bridge";
    private const string SynSentTimeout = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_syn_sent";

    /// <summary>Without the flag Create, the first one only changes an entry that exists.</summary>
    private const ushort ChangeEntry = 0x100, GetEntries = 0x101, DeleteEntry = 0x102;
    private const ushort OriginalTuple = 1, Status = 3, ProtocolInfo = 4, Timeout = 7, Id = 12, Zone = 18;
    private const ushort Addresses = 1, Ipv4Source = 1, Ipv4Destination = 2, Ipv6Source = 3, Ipv6Destination = 4;
    private const ushort Tcp = 1, TcpState = 1, OriginalFlags = 4, ReplyFlags = 5;

    /// <summary>IPS_SRC_NAT and IPS_DST_NAT.</summary>
    private const uint Translated = 0x30;

    /// <summary>TCP_CONNTRACK_SYN_SENT and IP_CT_TCP_FLAG_BE_LIBERAL.</summary>
    private const byte SynSent = 1, Liberal = 8;

    /// <summary>A client has repeated its SYN by then, and repeats it again if the entry is gone.</summary>
    private const int StalledHandshakeSeconds = 2;

    /// <summary>The size of nfgenmsg.</summary>
    private const int HeadBytes = 4;

    /// <summary>
    /// With br_netfilter, a node tracks the connections that cross its bridges. If one has bypassed the node for a while, its packets
    /// count as invalid, and kube-proxy drops them. This makes the entries accept the present sequence numbers, as the kernel does for
    /// each connection that it first sees in its middle.
    /// </summary>
    /// <remarks>
    /// An entry names no interface, and a guest can claim any address. So this covers each TCP connection that the node forwards without
    /// NAT, and deletes none that has got an answer. It blocks while it reads the table.
    /// </remarks>
    /// <exception cref="IOException">The capability is missing, or the kernel tracks nothing.</exception>
    public static void AcceptBypassed()
    {
        if (!Directory.Exists(BridgeSettings))
        {
            return;
        }

        HashSet<IPAddress> own =
        [
            .. NetworkInterface.GetAllNetworkInterfaces().SelectMany(card => card.GetIPProperties().UnicastAddresses)
                .Select(one => new IPAddress(one.Address.GetAddressBytes())),
        ];
        long stalledBelow = long.Parse(File.ReadAllText(SynSentTimeout), CultureInfo.InvariantCulture) - StalledHandshakeSeconds;
        Visit(GetEntries, new byte[HeadBytes], entry => Update(entry, own, stalledBelow), Netfilter);
    }

    /// <summary>A change fails only if the entry has ended meanwhile.</summary>
    private static void Update(ReadOnlySpan<byte> entry, HashSet<IPAddress> own, long stalledBelow)
    {
        ReadOnlySpan<byte> attributes = entry[HeadBytes..];
        ReadOnlySpan<byte> tuple = Find(attributes, OriginalTuple), tcp = Find(Find(attributes, ProtocolInfo), Tcp);
        if (tcp.IsEmpty || (Number(attributes, Status) & Translated) != 0 || HasEndIn(own, Find(tuple, Addresses)))
        {
            return;
        }

        byte[] name = [.. entry[..HeadBytes], .. Attribute(OriginalTuple | Nested, tuple), .. Copy(attributes, Zone)];
        if (Find(tcp, TcpState) is [SynSent] && Find(attributes, Timeout) is not [] && Number(attributes, Timeout) < stalledBelow)
        {
            // The handshake may have been completed elsewhere. In this state, no flag admits the client's data.
            _ = Change(DeleteEntry, flags: 0, [.. name, .. Copy(attributes, Id)], Netfilter);
        }
        else if (!IsLiberal(Find(tcp, OriginalFlags)) || !IsLiberal(Find(tcp, ReplyFlags)))
        {
            // Each value has the flags, and the mask of those that change.
            byte[] flags = [.. Attribute(OriginalFlags, [Liberal, Liberal]), .. Attribute(ReplyFlags, [Liberal, Liberal])];
            _ = Change(ChangeEntry, flags: 0, [.. name, .. Attribute(ProtocolInfo | Nested, Attribute(Tcp | Nested, flags))], Netfilter);
        }
    }

    private static bool IsLiberal(ReadOnlySpan<byte> flags) => flags is [var first, ..] && (first & Liberal) != 0;

    private static bool HasEndIn(HashSet<IPAddress> own, ReadOnlySpan<byte> addresses)
    {
        foreach (ushort end in (ReadOnlySpan<ushort>)[Ipv4Source, Ipv4Destination, Ipv6Source, Ipv6Destination])
        {
            if (Find(addresses, end) is { IsEmpty: false } address && own.Contains(new(address)))
            {
                return true;
            }
        }

        return false;
    }

    private static uint Number(ReadOnlySpan<byte> attributes, ushort type) => BinaryPrimitives.ReadUInt32BigEndian(Find(attributes, type));

    private static byte[] Copy(ReadOnlySpan<byte> attributes, ushort type) =>
        Find(attributes, type) is { IsEmpty: false } value ? Attribute(type, value) : [];
}
