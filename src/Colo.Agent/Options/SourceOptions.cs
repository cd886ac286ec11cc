using System.Net;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Agent.Options;

/// <summary>The servers from which the agent may fill a volume.</summary>
public sealed class SourceOptions
{
    /// <summary>This node, link-local and multicast addresses, and the metadata services of clouds.</summary>
    private static readonly string[] NodeNetworks =
        ["0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/96", "fe80::/10", "ff00::/8", .. MetadataServices.Networks];

    [Option(
        "NETWORKS",
        "networks from which no volume is filled, separated by commas. Loopback, link-local and multicast addresses are always included. "
        + "On a cluster, so are private networks, nodes, pods and Services")]
    public IReadOnlyList<string> Deny { get; init; } = [];

    [Option("NETWORKS", "exceptions to --source-deny, such as 10.1.0.0/16, separated by commas. The agents' ports are never allowed")]
    public IReadOnlyList<string> Allow { get; init; } = [];

    [Option("N", "maximum number of volumes that this node fills at the same time", Least = "1", Most = "64")]
    public int MaxFills { get; init; } = 4;

    [Option("TIME", "how long the server of a source may take to answer, or to send one MiB", Least = "1s", Most = "1h")]
    public TimeSpan Timeout { get; init; } = TimeSpan.FromMinutes(1);

    [Option("URL", "proxy for images, as http://[USER:PASSWORD@]HOST:PORT")]
    public string Proxy { get; init; } = "";

    [Option("HOSTS", "domains, addresses and networks that are reached without the proxy, separated by commas")]
    public IReadOnlyList<string> NoProxy { get; init; } = [];

    [Option("FILE", "additional CA certificates for the servers of images (PEM)")]
    public string CaFile { get; init; } = "";

    [Option("BOOL", "run the image tools without an empty root, on a node that forbids one. Only file modes then protect the agent")]
    public bool SharedRoot { get; init; }

    public IEnumerable<string> Faults() => [.. Faults("--source-deny", Deny), .. Faults("--source-allow", Allow)];

    public bool UsesProxyFor(Uri url) => Proxy.Length > 0 && !NoProxy.Any(entry => Covers(entry, url.IdnHost));

    public bool Allows(IPAddress address) => Contains(Allow, address);

    public bool Denies(IPAddress address) => Contains(Deny.Concat(NodeNetworks), address);

    private static bool Covers(string entry, string host) => IPNetwork.TryParse(entry, out IPNetwork network)
        ? IPAddress.TryParse(host, out IPAddress? address) && network.Contains(address)
        : entry is "*" || $".{host}".EndsWith($".{entry.TrimStart('*', '.')}", StringComparison.OrdinalIgnoreCase);

    private static bool Contains(IEnumerable<string> networks, IPAddress address) =>
        networks.Any(network => IPNetwork.Parse(network).Contains(new(address.GetAddressBytes())));

    private static IEnumerable<string> Faults(string option, IEnumerable<string> networks) =>
        networks.Where(n => !IPNetwork.TryParse(n, out _)).Select(n => $"{option}: expected a network such as 10.0.0.0/8, not '{n}'");
}
