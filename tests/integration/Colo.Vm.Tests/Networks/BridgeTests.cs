using System.Net.Sockets;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Vm.Tests.Networks.BridgedNodes;

namespace Colo.Vm.Tests.Networks;

public sealed class BridgeTests : IAsyncLifetime
{
    private const string Guest = "192.0.2.10:7";
    private const string Mtu = "cat /sys/class/net/br0/mtu";

    private readonly BridgedNodes nodes = new();

    public async ValueTask InitializeAsync()
    {
        await nodes.CreateAsync();
        nodes.Start("guest", "socat", "TCP6-LISTEN:7,fork,ipv6only=0", "PIPE");
    }

    public ValueTask DisposeAsync() => nodes.DisposeAsync();

    [Fact(NeedsRoot = true)]
    public async Task Connections_continue_when_the_guest_returns_to_the_node_on_which_they_began()
    {
        RequireBridgeFilter();
        await nodes.MoveGuestAsync("a");
        using Socket ipv4 = await nodes.ConnectAsync(Guest), ipv6 = await nodes.ConnectAsync("[2001:db8::10]:7");
        await Task.WhenAll(RequireEchoAsync(ipv4), RequireEchoAsync(ipv6));

        foreach (string node in (string[])["b", "a"])
        {
            (await nodes.MoveGuestAsync(node)).ShouldBe("");
            await Task.WhenAll(RequireEchoAsync(ipv4), RequireEchoAsync(ipv6));
        }

        (await nodes.RunAsync("a", "sysctl -n net.netfilter.nf_conntrack_tcp_be_liberal; nft list tables")).ShouldBe("0\ntable inet kube");
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task The_agent_lets_connections_continue_when_a_guest_returns_through_multus()
    {
        RequireBridgeFilter();
        AgentUnderTest agent = await nodes.StartAgentAsync("a");
        nodes.SocketDirectory = agent.SocketDirectory;
        await nodes.MoveGuestAsync("pod-a", OnMultus);
        using Socket connection = await nodes.ConnectAsync(Guest);
        await RequireEchoAsync(connection);
        await nodes.MoveGuestAsync("pod-b", OnMultus);
        await RequireEchoAsync(connection);

        await nodes.MoveGuestAsync("pod-a", OnMultus);
        await agent.Client.SyncVmAsync(new VmOrder(nodes.Order) { UsesMultus = true });

        await RequireEchoAsync(connection);
    }

    /// <summary>The guest has the address that all these entries name.</summary>
    [Fact(NeedsRoot = true)]
    public async Task An_arrival_deletes_only_the_stalled_handshakes_that_the_node_forwards_without_nat()
    {
        RequireBridgeFilter();
        await nodes.RunAsync(
            "a",
            """
            ip address add 192.0.2.2/24 dev br0
            sysctl -qw net.netfilter.nf_conntrack_tcp_timeout_syn_sent=1000
            add() { conntrack -I -p tcp -d 192.0.2.10 --dport 7 "$@"; }
            add -s 10.1.0.1 --sport 1001 --state ESTABLISHED -t 500
            add -s 10.1.0.1 --sport 1002 --state SYN_SENT -t 2000
            add -s 10.1.0.1 --sport 1003 --state SYN_SENT -t 500 --src-nat 192.0.2.3
            add -s 192.0.2.2 --sport 1004 --state SYN_SENT -t 500
            add -s 10.1.0.1 --sport 1005 --state SYN_SENT -t 500
            """);

        await nodes.MoveGuestAsync("a");

        await Eventually.TrueAsync(async () => !(await PortsAsync()).Contains("1005"), "the stalled handshake is deleted");
        (await PortsAsync()).ShouldBe("1001 1002 1003 1004");

        Task<string> PortsAsync() => nodes.RunAsync("a", "grep -oP 'sport=\\K100.' /proc/net/nf_conntrack | sort | xargs");
    }

    [Theory(NeedsRoot = true)]
    [InlineData("a", OnBridge)]
    [InlineData("pod-a", OnMultus)]
    public async Task The_bridge_keeps_its_mtu_and_the_guest_gets_jumbo_frames(string place, string network)
    {
        await nodes.MoveGuestAsync(place, network);

        (await nodes.RunAsync("a", Mtu)).ShouldBe("9000");
        await nodes.RunAsync("lan", "ping -c 1 -w 30 -M do -s 8972 192.0.2.10");
    }

    [Fact(NeedsRoot = true)]
    public async Task A_tap_does_not_inherit_the_mtu_to_which_an_older_one_has_lowered_the_bridge()
    {
        await nodes.RunAsync("a", "ip tuntap add colo0123456789a mode tap; ip link set colo0123456789a master br0");
        await nodes.MoveGuestAsync("a");

        (await nodes.RunAsync("a", $"{Mtu}; ip link delete colo0123456789a; {Mtu}")).ShouldBe("1500\n9000");
    }

    [Fact(NeedsRoot = true)]
    public async Task An_interface_of_multus_that_cannot_carry_the_guest_is_reported()
    {
        await nodes.RunAsync("pod-a", "ip link set net1 name lower; ip link add net1 link lower type macvlan mode bridge");

        (await nodes.MoveGuestAsync("pod-a", OnMultus)).ShouldStartWith("the network lan is not available: its interface of type macvlan");
    }

    private static void RequireBridgeFilter() => Assert.SkipUnless(Directory.Exists("/proc/sys/net/bridge"), "br_netfilter is not loaded");
}
