using System.Globalization;
using System.Net;
using System.Net.NetworkInformation;
using System.Numerics;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// The node's own addresses, and the networks that it reaches without a default route. Many network plugins give pods addresses that no
/// Node object lists, but they add routes to them.
/// </summary>
internal static class NearbyNetworks
{
    /// <summary>A VPN splits the default route into a few wide ones, such as 0.0.0.0/1 or 2000::/3.</summary>
    private const int MinPrefixLength = 8;

    /// <summary>Blocks while the kernel changes its network configuration.</summary>
    public static IPNetwork[] Read() =>
    [
        .. IPGlobalProperties.GetIPGlobalProperties().GetUnicastAddresses()
            .Select(own => own.Address.GetAddressBytes()).Select(bytes => new IPNetwork(new(bytes), 8 * bytes.Length)),
        .. OfRoutes(LinesOf("/proc/net/route"), LinesOf("/proc/net/ipv6_route")),
    ];

    /// <param name="ipv4">After a header, the second column is the destination, and the eighth its mask.</param>
    /// <param name="ipv6">The first column is the destination, and the second the length of its prefix.</param>
    public static IEnumerable<IPNetwork> OfRoutes(IEnumerable<string> ipv4, IEnumerable<string> ipv6) =>
        ipv4.Skip(1).Select(Columns).Select(route => new IPNetwork(new(Hex(route[1])), BitOperations.PopCount(Hex(route[7]))))
            .Concat(ipv6.Select(Columns).Select(route => new IPNetwork(new(Convert.FromHexString(route[0])), (int)Hex(route[1]))))
            .Where(network => network.PrefixLength >= MinPrefixLength);

    /// <summary>A kernel without IPv6 lacks its file.</summary>
    private static string[] LinesOf(string path) => Paths.Exists(path) ? File.ReadAllLines(path) : [];

    private static string[] Columns(string line) => line.Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries);

    private static uint Hex(string text) => uint.Parse(text, NumberStyles.HexNumber, CultureInfo.InvariantCulture);
}
