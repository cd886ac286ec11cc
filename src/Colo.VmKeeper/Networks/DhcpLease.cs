using System.Net;
using System.Text;

namespace Colo.VmKeeper;

/// <summary>The guest's only lease, in the messages of RFC 2131. It never expires, so a takeover has no state to carry over.</summary>
internal sealed class DhcpLease(GuestDns dns, int mtu)
{
    private const byte BootRequest = 1;
    private const byte BootReply = 2;
    private const int ClientAddressOffset = 12;
    private const int YourAddressOffset = 16;
    private const int ServerNameOffset = 44;
    private const int CookieOffset = 236;
    private const int OptionsOffset = 240;

    /// <summary>Some clients discard messages that are shorter than those of BOOTP.</summary>
    private const int MinMessageBytes = 300;

    /// <summary>Every client accepts an IP packet of 576 bytes.</summary>
    private const int MaxMessageBytes = 548;

    private static readonly byte[] Cookie = [99, 130, 83, 99];
    private static readonly byte[] Guest = IPAddress.Parse(PodNetwork.GuestAddress).GetAddressBytes();
    private static readonly byte[] Gateway = IPAddress.Parse(PodNetwork.Gateway).GetAddressBytes();

    private enum MessageType
    {
        Discover = 1,
        Offer = 2,
        Request = 3,
        Ack = 5,
        Nak = 6,
    }

    private enum Option
    {
        Pad = 0,
        SubnetMask = 1,
        Router = 3,
        DnsServers = 6,
        DomainName = 15,
        Mtu = 26,
        RequestedAddress = 50,
        LeaseTime = 51,
        MessageType = 53,
        ServerIdentifier = 54,
        DomainSearch = 119,
        End = 255,
    }

    /// <returns>Null if the message is malformed or needs no answer.</returns>
    public (byte[] Message, IPAddress Receiver)? Answer(ReadOnlySpan<byte> request)
    {
        if (request.Length < OptionsOffset || request[0] != BootRequest || !request[CookieOffset..].StartsWith(Cookie))
        {
            return null;
        }

        bool hasAddress = request[ClientAddressOffset..].StartsWith(Guest);
        IPAddress receiver = hasAddress ? new(Guest) : IPAddress.Broadcast;
        return Find(request, Option.MessageType) switch
        {
            [(byte)MessageType.Discover] => (Reply(request, MessageType.Offer), receiver),
            [(byte)MessageType.Request] when hasAddress || Find(request, Option.RequestedAddress).SequenceEqual(Guest) =>
                (Reply(request, MessageType.Ack), receiver),

            // An imported guest first requests the address of its former network.
            [(byte)MessageType.Request] => (Reply(request, MessageType.Nak), receiver),
            _ => null,
        };
    }

    private static ReadOnlySpan<byte> Find(ReadOnlySpan<byte> message, Option wanted)
    {
        ReadOnlySpan<byte> options = message[OptionsOffset..];
        while (options.TrimStart((byte)Option.Pad) is [not (byte)Option.End and var code, var size, .. var rest] && size <= rest.Length)
        {
            if (code == (byte)wanted)
            {
                return rest[..size];
            }

            options = rest[size..];
        }

        return [];
    }

    private byte[] Reply(ReadOnlySpan<byte> request, MessageType type)
    {
        byte[] header = new byte[CookieOffset];
        request[..ServerNameOffset].CopyTo(header);
        header[0] = BootReply;
        (type == MessageType.Nak ? new byte[Guest.Length] : Guest).CopyTo(header, YourAddressOffset);

        List<byte> message = [.. header, .. Cookie];
        Add(message, Option.MessageType, [(byte)type]);
        Add(message, Option.ServerIdentifier, Gateway);
        if (type != MessageType.Nak)
        {
            AddSettings(message);
        }

        message.Add((byte)Option.End);
        return [.. message, .. new byte[Math.Max(0, MinMessageBytes - message.Count)]];
    }

    private void AddSettings(List<byte> message)
    {
        Add(message, Option.LeaseTime, BitConverter.GetBytes(uint.MaxValue));
        Add(message, Option.SubnetMask, IPAddress.Parse(PodNetwork.Netmask).GetAddressBytes());
        Add(message, Option.Router, Gateway);
        Add(message, Option.Mtu, [(byte)(mtu >> 8), (byte)(mtu & 0xff)]);
        Add(message, Option.DnsServers, [.. dns.Servers.SelectMany(server => server.GetAddressBytes())]);
        Add(message, Option.DomainName, [.. dns.SearchDomains.Take(1).SelectMany(Encoding.ASCII.GetBytes)]);

        // The last domains are left out if they do not fit. The option's code and length and the end mark take three bytes.
        int roomBytes = Math.Min(byte.MaxValue, MaxMessageBytes - message.Count - 3);
        IEnumerable<byte[]> names = dns.SearchDomains.Select(EncodeName).TakeWhile(name => (roomBytes -= name.Length) >= 0);
        Add(message, Option.DomainSearch, [.. names.SelectMany(name => name)]);
    }

    private static byte[] EncodeName(string domain) =>
        [.. domain.Split('.').SelectMany(label => Encoding.ASCII.GetBytes(label).Prepend((byte)label.Length)), 0];

    private static void Add(List<byte> message, Option option, byte[] value)
    {
        if (value.Length is > 0 and <= byte.MaxValue)
        {
            message.AddRange([(byte)option, (byte)value.Length, .. value]);
        }
    }
}
