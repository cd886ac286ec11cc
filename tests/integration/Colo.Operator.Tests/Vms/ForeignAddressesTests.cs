using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Vms.Services;
using k8s.Models;

namespace Colo.Operator.Tests.Vms;

public sealed class ForeignAddressesTests
{
    [Fact]
    public void The_addresses_of_Nodes_and_of_the_running_VMs_of_other_namespaces_are_foreign()
    {
        V1Node node = new() { Status = new() { Addresses = [new() { Address = "192.0.2.1" }, new() { Address = "node-a" }] } };
        Resource<ProtectedVirtualMachine>[] vms =
        [
            Vm("other", named: "192.0.2.2", reported: "192.0.2.3"),
            Vm("other", named: "192.0.2.4", reported: "192.0.2.5", isRunning: false),
            Vm("other", named: null, reported: "192.0.2.6", bridge: null),
            Vm("own", named: "192.0.2.7", reported: "192.0.2.8"),
        ];

        ForeignAddresses.For("own", [node], vms).Select(address => $"{address}")
            .ShouldBe(["192.0.2.1", "192.0.2.2", "192.0.2.3"], ignoreOrder: true);
    }

    private static Resource<ProtectedVirtualMachine> Vm(
        string space, string? named, string reported, bool isRunning = true, string? bridge = "br0")
    {
        VmNetworkSpec[] networks = [new() { Name = "lan", Bridge = bridge, Address = named }];
        VmRecord record = new() { Machine = new() { Networks = networks }, Primary = isRunning ? new() { Node = "a", Token = 1 } : null };
        ProtectedVirtualMachine vm = new()
        {
            Metadata = new() { Name = "vm", Namespace = space },
            Spec = new() { Memory = default, Disks = [], Networks = networks },
            Status = new() { Record = record, Addresses = [reported] },
        };
        return new(new() { Name = "vm", NamespaceProperty = space }, vm);
    }
}
