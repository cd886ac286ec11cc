using System.Net;
using System.Net.Sockets;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Vms.Services;

/// <summary>The address to which a VM's Service leads: the primary's pod, or the guest itself on a bridge or with Multus.</summary>
/// <param name="Node">Null for the guest's own address, which stays when the VM moves.</param>
internal sealed record ServiceEndpoint(string Address, string? Node, IEnumerable<(VmPortSpec Port, int TargetPort)> Ports)
{
    public static IEnumerable<(VmPortSpec Port, int TargetPort)> PortsOf(IEnumerable<VmNetworkSpec> networks) =>
        NetworkOutsidePods(networks) is { } network ? network.Ports.Select(port => (port, port.Port)) : PodNetwork.PortsOf(networks);

    public static VmNetworkSpec? NetworkOutsidePods(IEnumerable<VmNetworkSpec> networks) =>
        networks.FirstOrDefault(network => network is { IsPodNetwork: false, Ports.Count: > 0 });

    /// <returns>Null if no primary has an address and ports.</returns>
    public static ServiceEndpoint? OfPod(Resource<ProtectedVirtualMachine> vm, IEnumerable<Resource<VmPod>> pods) =>
        vm.Value.Status?.Record is { Primary: { } primary, Machine: { } machine } && PodNetwork.PortsOf(machine.Networks).Any()
        && AddressOf(pods.FirstOrDefault(pod => pod.VmUid() == vm.Uid && pod.Token() == primary.Token)?.Value) is { } address
            ? new(address, primary.Node, PodNetwork.PortsOf(machine.Networks))
            : null;

    /// <summary>A tenant chooses the addresses. Outside the subnets, its Service could lead to a foreign pod or any other host.</summary>
    public static IEnumerable<IPAddress> InSubnets(IEnumerable<string> addresses, IEnumerable<string> subnets) =>
        ForeignAddresses.Parse(addresses).Where(address => subnets.Any(subnet => IPNetwork.Parse(subnet).Contains(address))
            && address.AddressFamily == AddressFamily.InterNetwork);

    public static ServiceEndpoint OfGuest(VmNetworkSpec network, IPAddress address) => new($"{address}", Node: null, PortsOf([network]));

    /// <summary>A pod that has ended still shows its address, although another pod may have it by now.</summary>
    private static string? AddressOf(VmPod? pod) => pod?.Status is { Phase: not ("Failed" or "Succeeded"), PodIPs: { } addresses }
        ? addresses.Select(address => address.Ip)
            .FirstOrDefault(text => IPAddress.TryParse(text, out IPAddress? ip) && ip.AddressFamily == AddressFamily.InterNetwork)
        : null;
}
