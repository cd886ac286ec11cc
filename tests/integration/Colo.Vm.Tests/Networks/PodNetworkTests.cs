using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests.Networks;

[Trait("Run", "rare")]
public sealed class PodNetworkTests
{
    private const string OutsideAddress = "10.244.0.1";

    [Fact]
    public async Task A_guest_gets_the_settings_of_its_pod_and_only_its_declared_ports_are_open()
    {
        await using NetworkedVm vm = new(inPods: true);
        await vm.BootAsync("mode: Restart");
        (string node, string pod) = (vm.Record.Primary!.Node, NetworkedVm.AddressOf(vm.Record.Primary));

        (await vm.InGuestAsync("cat /etc/resolv.conf /sys/class/net/eth0/mtu"))
            .ShouldBe($"search shop.svc.cluster.local svc.cluster.local cluster.local\nnameserver {OutsideAddress}\n1400");
        (await vm.InGuestAsync("cat /sys/class/net/eth0/device/features")).ShouldStartWith("11", customMessage: "checksum offloads");
        (await vm.InGuestAsync($"nc {OutsideAddress} 80")).ShouldBe(pod);
        (await vm.InGuestAsync("nc 10.0.2.77 80")).ShouldBe(pod, "the cluster may use the guest's subnet");
        (await vm.AskAsync($"{pod}:61000", "echo hello")).ShouldBe("echo hello");
        await RequireDatagramArrivesAsync(vm, $"{pod}:61001");

        const string direct = "echo echo hello | socat -t 20 - TCP:10.0.2.15:7,connect-timeout=2";
        (await vm.BashAsync(node, direct)).Output.ShouldBe("echo hello\n");
        (await vm.BashAsync("hub", $"ip route add 10.0.2.15 via {pod} && {direct}")).Error.ShouldContain("timed out");
        await RequireClosedToGuestAsync(vm, vm.Record.Primary);

        // The hub's own server takes the address. These namespaces have no route to any other.
        const string Metadata = "100.100.100.200";
        (await vm.BashAsync("hub", $"ip address add {Metadata}/32 dev hub")).EnsureSuccess();
        (await vm.InGuestAsync($"nc -w 5 {Metadata} 80")).ShouldContain("refused");
        (await vm.BashAsync(node, $"socat -u TCP:{Metadata}:80 -")).Error.ShouldContain("refused");
        QemuRights.RequireNone((await vm.BashAsync(node, "pgrep --ns $$ --nslist net -f -- '-acce[l] tcg'")).EnsureSuccess().Trim());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_guest_keeps_its_network_through_a_new_secondary_and_a_takeover(bool inPods)
    {
        await using NetworkedVm vm = new(inPods);
        (await vm.BootAsync("mode: Lockstep, suspended: true")).ShouldContain("port 7/TCP is at 127.0.0.1:10007");
        string boot = await vm.AskAsync(Endpoint(61000, 10007), "boot");
        await vm.ApplyAsync("mode: Lockstep");
        await vm.UntilAsync(status => status.Phase == VmPhase.Protected, "the VM is Protected");
        await RequireNetworkAsync();
        if (inPods)
        {
            await RequireClosedToGuestAsync(vm, vm.Record.Secondary!);
        }

        // The primary is isolated for a moment.
        VmInstance lost = vm.Record.Secondary!;
        await vm.RunAsync("vm", "kill-node", lost.Node);
        await vm.RunAsync("start-agent", lost.Node);
        await vm.UntilAsync(s => s.Phase == VmPhase.Protected && s.Record.Secondary?.Token > lost.Token, "it has a new secondary");
        await RequireNetworkAsync();

        await vm.RunAsync("vm", "kill-node", vm.Record.Primary!.Node);
        await vm.UntilAsync(s => s.Record.Failover is null && s.Record.Primary?.Node == lost.Node, "the VM has moved");
        await RequireNetworkAsync();
        await RequireDatagramArrivesAsync(vm, Endpoint(61001, 2009));
        (await vm.InGuestAsync("udhcpc -fqn -s /bin/true")).ShouldContain("lease of 10.0.2.15");

        string Endpoint(int podPort, int localPort) =>
            inPods ? $"{NetworkedVm.AddressOf(vm.Record.Primary!)}:{podPort}" : $"127.0.0.1:{localPort}";

        async Task RequireNetworkAsync()
        {
            (await vm.AskAsync(Endpoint(61000, 10007), "boot")).ShouldBe(boot);
            (await vm.InGuestAsync($"nc {OutsideAddress} 80"))
                .ShouldBe(inPods ? NetworkedVm.AddressOf(vm.Record.Primary!) : OutsideAddress);
            (await vm.InGuestAsync("cat /proc/net/arp")).ShouldContain(PodNetwork.GatewayMac);
        }
    }

    [Fact]
    public async Task A_guest_on_one_machine_does_not_reach_localhost()
    {
        await using NetworkedVm vm = new(inPods: false);
        await vm.BootAsync("mode: Restart");
        await using RunningTool server = vm.StartIn("hub", "socat", "TCP4-LISTEN:81,bind=127.0.0.1,fork", "SYSTEM:echo private");
        (await vm.BashAsync("hub", "socat -u TCP:127.0.0.1:81,retry=30 -")).Output.ShouldBe("private\n");

        (await vm.InGuestAsync($"nc -w 5 {PodNetwork.Gateway} 81")).ShouldContain("unreachable");
        (await vm.InGuestAsync($"nc {OutsideAddress} 80")).ShouldBe(OutsideAddress);
        (await vm.AskAsync("127.0.0.1:10007", "echo hello")).ShouldBe("echo hello");
    }

    /// <summary>The guest has no UDP server, but counts the datagrams for closed ports.</summary>
    private static async Task RequireDatagramArrivesAsync(NetworkedVm vm, string endpoint)
    {
        const string count = "awk '/^Udp: [0-9]/ { print $3 }' /proc/net/snmp";
        string before = await vm.InGuestAsync(count);
        await vm.BashAsync("hub", $"echo hello | socat -u - UDP:{endpoint}");
        await Eventually.TrueAsync(async () => await vm.InGuestAsync(count) != before, "the guest has received a datagram");
    }

    /// <summary>The server stands for a port of the lockstep, which the primary's QEMU must reach.</summary>
    private static async Task RequireClosedToGuestAsync(NetworkedVm vm, VmInstance instance)
    {
        string pod = NetworkedVm.AddressOf(instance);
        await using RunningTool server = vm.StartIn(instance.Node, "socat", "TCP4-LISTEN:32000,fork", "SYSTEM:echo open");
        (await vm.BashAsync(vm.Record.Primary!.Node, $"socat -u TCP:{pod}:32000,retry=30 -")).Output.ShouldBe("open\n");
        (await vm.InGuestAsync($"nc -w 1 {pod} 32000")).ShouldContain("timed out");
    }
}
