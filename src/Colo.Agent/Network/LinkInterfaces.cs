using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Agent.Network;

/// <summary>One address of this node.</summary>
/// <param name="IsStrict">rp_filter drops a packet that arrives here if its answer would leave by another interface.</param>
internal sealed record LocalAddress(string Interface, int Index, int Mtu, LinkAddress Address, bool IsUp = true, bool IsStrict = false);

/// <summary>This node's addresses in its replication network.</summary>
/// <param name="Fault">The cause and the remedy, or empty. Other addresses may still work.</param>
internal sealed record LinkInterfaces(IReadOnlyList<LocalAddress> Addresses, string Fault = "")
{
    /// <summary>Lists the addresses of one family. Blocks while the kernel changes its network configuration.</summary>
    public static IReadOnlyList<LocalAddress> Read(AddressFamily family) =>
    [
        .. NetworkInterface.GetAllNetworkInterfaces().SelectMany(card => card.GetIPProperties().UnicastAddresses
            .Where(one => one.Address.AddressFamily == family && !one.Address.IsIPv6LinkLocal).Select(one => Describe(card, one))),
    ];

    /// <param name="usual">The address at which the other agents connect to this one.</param>
    public static LinkInterfaces Choose(NodeSettings settings, IPAddress usual, IReadOnlyList<LocalAddress> all)
    {
        string value = settings.ReplicationNetwork;
        if (NetworkChoice.Parse(value) is not { } choice)
        {
            return new([], $"its replication network must be {NetworkChoice.Allowed}, not '{value}'");
        }

        LocalAddress[] named = [.. all.Where(one => choice.Includes(one.Interface, one.Address.Ip))];
        LocalAddress[] links = [.. named.Where(one => !one.Address.Ip.Equals(usual)).Take(NetworkChoice.MaxAddresses)];
        if (links.Length == 0)
        {
            string family = usual.AddressFamily == AddressFamily.InterNetwork ? "IPv4" : "IPv6";
            return new([], settings.IsWithoutStorage ? ""
                : named.Length > 0 ? $"its replication network {value} is its usual network. Name the other one"
                : $"it has no {family} address in its replication network {value}. Give it one, or annotate the Node with "
                    + $"colo.dev/replication-network={NetworkChoice.None}");
        }

        // The two directions of a connection change their way at different times, and the packets of pods keep the usual way.
        LocalAddress[] used = [.. links, .. all.Where(one => one.Address.Ip.Equals(usual))];
        if (Array.Find(used, one => one.IsStrict) is { } strict)
        {
            // Cilium resets the value of "all". In the name of a sysctl, a slash stands for a dot of the interface.
            IEnumerable<string> sysctls = used.Select(one => $"net.ipv4.conf.{one.Interface.Replace('.', '/')}.rp_filter=2");
            return new([], $"its interface {strict.Interface} has a strict rp_filter, which would drop packets. "
                + $"Set the sysctls {string.Join(' ', sysctls.Distinct(StringComparer.Ordinal))}");
        }

        return Array.Find(links, one => !one.IsUp) is { } down
            ? new(links, $"its interface {down.Interface} is down. Check the cable, and the interface at both ends")
            : new(links);
    }

    private static LocalAddress Describe(NetworkInterface card, UnicastIPAddressInformation one)
    {
        IPv4InterfaceProperties link = card.GetIPProperties().GetIPv4Properties();
        bool isStrict = one.Address.AddressFamily == AddressFamily.InterNetwork && Math.Max(FilterOf("all"), FilterOf(card.Name)) == '1';
        bool isUp = card.OperationalStatus is OperationalStatus.Up or OperationalStatus.Unknown;
        return new(card.Name, link.Index, link.Mtu, new(one.Address, one.PrefixLength), isUp, isStrict);
    }

    /// <summary>The kernel applies the higher one of the interface's value and that of "all".</summary>
    private static char FilterOf(string @interface)
    {
        try
        {
            return File.ReadAllText($"/proc/sys/net/ipv4/conf/{@interface}/rp_filter").FirstOrDefault();
        }
        catch (IOException)
        {
            // The interface is gone.
            return '0';
        }
    }
}
