using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Colo.Linux.Native;
using static Colo.Linux.Netlink;

namespace Colo.Linux;

/// <summary>A route to one host, through a neighbour on an interface.</summary>
/// <param name="Source">The address that new connections use.</param>
public sealed record HostRoute(IPAddress Host, IPAddress Gateway, int InterfaceIndex, IPAddress Source);

/// <summary>
/// A table for policy routing, with the rules that select it, see ip-rule(8). A packet for which it has no route takes the usual way.
/// Changes need NET_ADMIN. Each can be repeated, and throws an <see cref="IOException"/> if it fails.
/// </summary>
public sealed class RoutingTable(int number, AddressFamily family)
{
    /// <summary>The rules come before the main table, and before those of the usual network plugins and VPNs.</summary>
    private const int RulePriority = 90;

    private const ushort NewRoute = 24, DeleteRoute = 25, GetRoutes = 26, NewRule = 32, DeleteRule = 33;
    private const ushort RouteDestination = 1, RouteInterface = 4, RouteGateway = 5, RouteSource = 7, Table = 15;
    private const ushort RuleInput = 3, Priority = 6, RuleOwner = 21, RuleProtocol = 22, RuleSourcePorts = 23, RuleDestinationPorts = 24;

    /// <summary>RTPROT_KERNEL. systemd-networkd and NetworkManager remove the foreign rules of all other owners.</summary>
    private const byte Owner = 2;

    /// <summary>RTN_UNICAST in a route, and FR_ACT_TO_TBL in a rule.</summary>
    private const byte Ordinary = 1;

    /// <summary>RFC 3692 reserves this number, so a rule for it matches no packet.</summary>
    private const byte ExperimentalProtocol = 253;

    /// <summary>The size of rtmsg and of fib_rule_hdr.</summary>
    private const int HeadBytes = 12;

    private byte[] Number => Attribute(Table, BitConverter.GetBytes(number));

    /// <summary>Selects the table for the packets that this machine itself sends from or to a port.</summary>
    public void Select(ProtocolType protocol, int port) => Select(protocol, port, [RuleSourcePorts, RuleDestinationPorts]);

    /// <summary>Selects the table only for the packets from a port.</summary>
    public void SelectSource(ProtocolType protocol, int port) => Select(protocol, port, [RuleSourcePorts]);

    private void Select(ProtocolType protocol, int port, ushort[] sides)
    {
        byte[] range = [.. BitConverter.GetBytes((ushort)port), .. BitConverter.GetBytes((ushort)port)];
        foreach (ushort side in sides)
        {
            byte[] rule =
            [
                .. Rule(), .. Attribute(RuleInput, "lo\0"u8), .. Attribute(RuleOwner, [Owner]),
                .. Attribute(RuleProtocol, [(byte)protocol]), .. Attribute(side, range),
            ];
            Require(Change(NewRule, Create | Exclusive, rule), unless: Errno.EEXIST);
        }
    }

    public void Set(HostRoute route)
    {
        byte[] body =
        [
            .. Route(route.Host.GetAddressBytes()), .. Attribute(RouteGateway, route.Gateway.GetAddressBytes()),
            .. Attribute(RouteInterface, BitConverter.GetBytes(route.InterfaceIndex)),
            .. Attribute(RouteSource, route.Source.GetAddressBytes()),
        ];
        Require(Change(NewRoute, Create | Replace, body));
    }

    /// <summary>Makes open connections look up their route again. With IPv6, a new route does that only within its own table.</summary>
    public void Reroute()
    {
        byte[] rule = [.. Rule(), .. Attribute(RuleProtocol, [ExperimentalProtocol])];
        Require(Change(NewRule, Create | Exclusive, rule), unless: Errno.EEXIST);
        Require(Change(DeleteRule, flags: 0, rule), unless: Errno.ENOENT);
    }

    public void Remove(IPAddress host) => Remove(host.GetAddressBytes());

    /// <summary>Removes the rules and the routes, also those of an earlier process.</summary>
    public void Clear()
    {
        int errno, rules = 0;
        while ((errno = Change(DeleteRule, flags: 0, Rule())) == 0)
        {
            rules++;
        }

        Require(errno, unless: Errno.ENOENT);
        foreach (byte[] route in rules == 0 ? [] : List(GetRoutes, Head(prefixBits: 0, Owner)))
        {
            if (Find(route.AsSpan(HeadBytes), Table).SequenceEqual(BitConverter.GetBytes(number)))
            {
                Remove(Find(route.AsSpan(HeadBytes), RouteDestination));
            }
        }
    }

    private void Remove(ReadOnlySpan<byte> host) => Require(Change(DeleteRoute, flags: 0, Route(host)), unless: Errno.ESRCH);

    private byte[] Rule() => [.. Head(prefixBits: 0, owner: 0), .. Number, .. Attribute(Priority, BitConverter.GetBytes(RulePriority))];

    private byte[] Route(ReadOnlySpan<byte> host) => [.. Head(8 * host.Length, Owner), .. Number, .. Attribute(RouteDestination, host)];

    private byte[] Head(int prefixBits, byte owner) =>
        [(byte)(family == AddressFamily.InterNetwork ? 2 : 10), (byte)prefixBits, 0, 0, 0, owner, 0, Ordinary, 0, 0, 0, 0];

    private void Require(int errno, int unless = 0)
    {
        if (errno != 0 && errno != unless)
        {
            throw new IOException($"the routing table {number} cannot be changed: {Marshal.GetPInvokeErrorMessage(errno)}");
        }
    }
}
