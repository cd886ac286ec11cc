using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.Nodes;

/// <summary>Collects the public addresses of nodes, pods and Services, so that agents fill no volume from them. Thread-safe.</summary>
internal sealed class ClusterAddresses(IKubernetes api, ClusterWatch cluster, TimeProvider time, ILogger<ClusterAddresses> log)
{
    /// <summary>The pods of a node often get addresses from its IPv6 subnet, and all Services fit into one.</summary>
    private const int Ipv6PrefixLength = 64;

    /// <summary>No range of Services is narrower in practice. This keeps the list short, even with many Services.</summary>
    private const int ServicePrefixLength = 24;

    private const int HostPrefixLength = 32;

    /// <summary>It omits externalIPs. A tenant could otherwise deny any server to all others.</summary>
    private static readonly ResourceType<Service> Type = new("", "v1", "services", JsonSerializerOptions.Web)
    {
        Kind = "Service",
        MaxObjectBytes = 64 << 10,
        MinObjectBytes = 1 << 10,
        MaxTenantBytes = MemoryBudget.HeapBytes / 64,
        Omitted = [.. ResourceTypes.UserMetadata, "spec.ports", "spec.selector", "spec.externalIPs", "spec.loadBalancerSourceRanges"],
    };

    private readonly Informer<Service> services = new(api, Type, new InformerOptions(), time, log);
    private readonly Lock guard = new();
    private (object? Nodes, object? Services) basis;
    private ClusterNetworks? latest;

    public Task RunAsync(CancellationToken token) => services.RunAsync(token);

    /// <summary>Null until the Services are listed.</summary>
    public ClusterNetworks? Current()
    {
        if (!services.Synced.IsCompletedSuccessfully)
        {
            return null;
        }

        lock (guard)
        {
            IReadOnlyList<Resource<V1Node>> nodes = cluster.Nodes;
            IReadOnlyList<Resource<Service>> all = services.List();
            if (!ReferenceEquals(nodes, basis.Nodes) || !ReferenceEquals(all, basis.Services))
            {
                basis = (nodes, all);
                IEnumerable<string> networks = nodes.SelectMany(node => NetworksOf(node.Value))
                    .Concat(all.SelectMany(service => NetworksOf(service.Value))).OfType<IPNetwork>()
                    .Where(network => !PrivateNetworks.Contain(network.BaseAddress)).Distinct().Select(network => network.ToString());
                latest = new() { Networks = { networks.Order(StringComparer.Ordinal) } };
            }

            return latest;
        }
    }

    private static IEnumerable<IPNetwork?> NetworksOf(V1Node node) =>
    [
        .. (node.Status?.Addresses ?? []).Select(address => Around(address.Address, HostPrefixLength)),
        .. (node.Spec?.PodCIDRs ?? []).Select(text => LinkAddress.Parse(text)?.Subnet),
    ];

    private static IEnumerable<IPNetwork?> NetworksOf(Service service) =>
    [
        .. (service.Spec?.ClusterIPs ?? []).Select(address => Around(address, ServicePrefixLength)),
        .. (service.Status?.LoadBalancer?.Ingress ?? []).Select(ingress => Around(ingress.Ip, HostPrefixLength)),
    ];

    /// <summary>Null for a name, such as None.</summary>
    private static IPNetwork? Around(string? text, int ipv4PrefixLength) => IPAddress.TryParse(text, out IPAddress? address)
        ? new IPNetwork(address, address.AddressFamily == AddressFamily.InterNetwork ? ipv4PrefixLength : Ipv6PrefixLength)
        : null;

    internal sealed record Service(ServiceSpec? Spec, ServiceStatus? Status);

    internal sealed record ServiceSpec(IReadOnlyList<string>? ClusterIPs);

    internal sealed record ServiceStatus(LoadBalancer? LoadBalancer);

    internal sealed record LoadBalancer(IReadOnlyList<Ingress>? Ingress);

    internal sealed record Ingress(string? Ip);
}
