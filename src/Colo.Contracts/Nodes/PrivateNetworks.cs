using System.Net;
using System.Net.Sockets;

namespace Colo.Contracts;

/// <summary>The networks that are not part of the internet. Most clusters have all their nodes, pods and Services in them.</summary>
public static class PrivateNetworks
{
    private static readonly IPNetwork GlobalUnicast = IPNetwork.Parse("2000::/3");

    /// <summary>From RFC 1918, 6598, 6890 and 2544. The last two are Teredo and 6to4, which can lead to any IPv4 address.</summary>
    private static readonly IPNetwork[] Reserved =
    [
        .. ((string[])
        [
            "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "192.0.0.0/24", "198.18.0.0/15", "240.0.0.0/4",
            "2001::/32", "2002::/16",
        ]).Select(text => IPNetwork.Parse(text)),
    ];

    public static bool Contain(IPAddress address) =>
        (address.AddressFamily == AddressFamily.InterNetworkV6 && !GlobalUnicast.Contains(address))
        || Reserved.Any(network => network.Contains(address));
}
