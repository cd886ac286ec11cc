namespace Colo.Contracts;

/// <summary>The guest's side of the pod network. It is the same in each instance, and equals QEMU's user network.</summary>
public static class PodNetwork
{
    public const string GuestAddress = "10.0.2.15";
    public const string Netmask = "255.255.255.0";
    public const string Gateway = "10.0.2.2";
    public const string GatewayMac = "52:55:0a:00:02:02";

    /// <summary>The chart's NetworkPolicy opens this many ports from <see cref="FirstPodPort"/>.</summary>
    public const int MaxPorts = 32;

    /// <summary>Above the ephemeral ports, on which a secondary's QEMU listens.</summary>
    public const int FirstPodPort = 61_000;

    /// <summary>The declared ports, each with the port of the VM's pod that leads to it.</summary>
    public static IEnumerable<(VmPortSpec Port, int PodPort)> PortsOf(IEnumerable<VmNetworkSpec> networks) =>
        networks.Where(network => network.IsPodNetwork).SelectMany(network => network.Ports)
            .Select((port, index) => (port, FirstPodPort + index));
}
