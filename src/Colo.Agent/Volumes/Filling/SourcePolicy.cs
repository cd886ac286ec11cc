using System.Net;
using Colo.Agent.Options;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

internal enum SourceVerdict
{
    Allowed,
    Denied,

    /// <summary>The address may belong to the cluster.</summary>
    Unknown,
}

/// <summary>Decides whether a source may have an address.</summary>
/// <param name="isInCluster">Without a cluster there are no tenants, so the user may name the servers of a private network.</param>
/// <param name="inside">The public networks of nodes, pods and Services. Null until the operator has sent them.</param>
internal sealed class SourcePolicy(SourceOptions options, bool isInCluster, IReadOnlyList<IPNetwork>? inside)
{
    private static readonly IPNetwork Nat64 = IPNetwork.Parse("64:ff9b::/96");

    public SourceVerdict Of(IPAddress address)
    {
        IPAddress reached = address.IsIPv4MappedToIPv6 || Nat64.Contains(address) ? new(address.GetAddressBytes()[^4..]) : address;
        return options.Allows(address) || options.Allows(reached) ? SourceVerdict.Allowed
            : options.Denies(address) || options.Denies(reached) ? SourceVerdict.Denied
            : !isInCluster ? SourceVerdict.Allowed
            : PrivateNetworks.Contain(reached) ? SourceVerdict.Denied
            : inside is null ? SourceVerdict.Unknown
            : inside.Any(network => network.Contains(reached)) ? SourceVerdict.Denied
            : SourceVerdict.Allowed;
    }
}
