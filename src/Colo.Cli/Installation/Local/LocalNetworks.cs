using System.Net;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

/// <summary>The networks of VMs on one machine, where all declared ports share localhost.</summary>
public static class LocalNetworks
{
    /// <summary>Why the VM cannot have its networks, or null.</summary>
    /// <param name="old">The VM's former spec. If that runs, its QEMU holds the ports.</param>
    public static string? FaultOf(VmSpec spec, VmSpec? old, IEnumerable<ProtectedVirtualMachine> others)
    {
        if (spec.Networks.Any(network => network.NetworkAttachmentDefinition is not null))
        {
            return "spec.networks: a networkAttachmentDefinition needs Kubernetes";
        }

        foreach (VmPortSpec port in PortsOf(spec))
        {
            string? obstacle =
                PortsOf(spec).Count(other => Collide(port, other)) > 1 ? "another port of this VM uses it"
                : others.FirstOrDefault(vm => PortsOf(vm.Spec).Any(other => Collide(port, other))) is { } user
                    ? $"the VM {user.Metadata.Name} uses it"
                : old is { Running: true } ? null
                : FreePort.BindErrorOf(port.EffectiveLocalPort, port.Protocol);
            if (obstacle is not null)
            {
                return $"spec.networks: port {port.Port} cannot be forwarded from {AddressOf(port)} ({obstacle}). Set another localPort";
            }
        }

        return null;
    }

    /// <summary>One line for each forwarded port.</summary>
    public static string Describe(IEnumerable<ProtectedVirtualMachine> vms) => string.Concat(
        from vm in vms
        from port in PortsOf(vm.Spec)
        select $"{vm.Metadata.Name}: port {port.Port}/{port.Protocol} is at {AddressOf(port)}\n");

    private static IEnumerable<VmPortSpec> PortsOf(VmSpec spec) =>
        spec.Running ? PodNetwork.PortsOf(spec.Networks).Select(pair => pair.Port) : [];

    private static bool Collide(VmPortSpec a, VmPortSpec b) => a.Protocol == b.Protocol && a.EffectiveLocalPort == b.EffectiveLocalPort;

    private static IPEndPoint AddressOf(VmPortSpec port) => new(IPAddress.Loopback, port.EffectiveLocalPort);
}
