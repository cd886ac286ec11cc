using System.Net;
using System.Net.Sockets;
using Colo.Cli.Installation.Local;
using Colo.Contracts;

namespace Colo.Vm.Tests.Networks;

public sealed class LocalNetworksTests
{
    [Fact]
    public void A_taken_port_is_rejected_unless_the_vm_runs_already()
    {
        using TcpListener holder = new(IPAddress.Loopback, 0);
        holder.Start();
        VmSpec spec = With(new VmPortSpec { Port = 22, LocalPort = ((IPEndPoint)holder.LocalEndpoint).Port });

        LocalNetworks.FaultOf(spec, null, []).ShouldNotBeNull().ShouldContain($"{holder.LocalEndpoint} (Address already in use)");
        LocalNetworks.FaultOf(spec, spec, []).ShouldBeNull();
    }

    [Fact]
    public void Two_ports_cannot_share_a_local_port() =>
        LocalNetworks.FaultOf(With(new() { Port = 22 }, new() { Port = 10022 }), null, []).ShouldNotBeNull().ShouldContain("another port");

    private static VmSpec With(params VmPortSpec[] ports) =>
        new() { Memory = new(1 << 30), Disks = [], Networks = [new() { Name = "default", Ports = ports }] };
}
