using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The pod network on a cluster. The pod is the guest's router, with NAT. This needs only NET_ADMIN.</summary>
internal sealed class RoutedTap(VmNetworkSpec network, TapDevice tap) : INetworkBackend
{
    public IEnumerable<string> QemuArguments => tap.QemuArguments;

    public async Task PrepareAsync(CancellationToken token)
    {
        await PodInterface.RequireUsableAddressAsync(token);
        await Tool.RunAsync("nft", [PodFirewall.RulesOf(network, tap.Name)], token);
        Ipv4Interface.Enable(PodInterface.Name, Ipv4Setting.Forwarding);

        // While the tap is down, packets for the guest must neither take the default route nor cause an error that ends a connection.
        await Tool.IpAsync($"route replace blackhole {PodNetwork.GuestAddress} metric 1", token);
    }

    public async Task ConnectAsync(CancellationToken token)
    {
        await PrepareAsync(token);
        Ipv4Interface.Enable(tap.Name, Ipv4Setting.Forwarding);

        // The cluster may use the guest's subnet too. So the tap claims only two addresses, and answers the guest's ARP for the others.
        Ipv4Interface.Enable(tap.Name, Ipv4Setting.ProxyArp);
        await Tool.IpAsync($"address replace {PodNetwork.Gateway} peer {PodNetwork.GuestAddress} dev {tap.Name}", token);
        await Tool.IpAsync(
            $"link set dev {tap.Name} address {PodNetwork.GatewayMac} mtu {await PodInterface.ReadMtuAsync(token)} up", token);
        await tap.RemoveTemporaryFiltersAsync(token);
    }

    public Task DisconnectAsync() => tap.SetDownAsync();
}
