using System.Net;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Vms.Services;

/// <summary>
/// The addresses to which a namespace's Services must not lead. Nothing proves which of two guests owns an address that both claim, so
/// each is foreign to the other.
/// </summary>
internal static class ForeignAddresses
{
    public static HashSet<IPAddress> For(
        string vmNamespace, IEnumerable<V1Node> nodes, IEnumerable<Resource<ProtectedVirtualMachine>> vms) =>
    [
        .. Parse(nodes.SelectMany(node => node.Status?.Addresses ?? []).Select(address => address.Address)),
        .. vms.Where(vm => vm.Key.Namespace != vmNamespace).SelectMany(ClaimsOf),
    ];

    /// <summary>Only a guest that runs outside the pod network can have such an address.</summary>
    public static IEnumerable<IPAddress> ClaimsOf(Resource<ProtectedVirtualMachine>? vm) =>
        vm?.Value.Status is { Record: { Machine: { } machine } record } status && (record.Primary ?? record.Secondary) is not null
        && machine.Networks.Any(network => !network.IsPodNetwork)
            ? Parse(vm.Value.Spec.Networks.Select(network => network.Address).Concat(status.Addresses ?? []))
            : [];

    public static IEnumerable<IPAddress> Parse(IEnumerable<string?> texts) =>
        texts.Select(text => IPAddress.TryParse(text, out IPAddress? address) ? address : null).OfType<IPAddress>();
}
