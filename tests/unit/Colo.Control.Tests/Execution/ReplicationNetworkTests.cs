using System.Globalization;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Control.Tests.Execution.CabledPair;

namespace Colo.Control.Tests.Execution;

public sealed class ReplicationNetworkTests
{
    private const int Mebibytes = 4;

    /// <summary>A busy machine must not cost the secondary.</summary>
    private static readonly string[] Patient = ["--peer-timeout", "30s"];

    [Theory(NeedsRoot = true)]
    [InlineData(true, "eth1")]
    public async Task An_open_connection_takes_the_link_leaves_it_while_it_is_cut_and_returns(bool isIpv6, string network)
    {
        await using CabledPair pair = await StartAsync(isIpv6, Patient);
        long revision = pair.Volume.Record.Revision;

        await pair.WaitForLinkAsync(LinkState.Up, network);
        await WritesOverAsync(pair, "eth1", 0x41);
        await pair.CutAsync(B, "eth1");
        await WritesOverAsync(pair, "eth0", 0x42);
        await pair.WaitForLinkAsync(LinkState.NoAnswer, network);
        await pair.CutAsync(B, "eth1", isCut: false);
        await pair.WaitForLinkAsync(LinkState.Up, network);
        await WritesOverAsync(pair, "eth1", 0x43);
        await pair.ConfigureUntilAsync("", report => report.Links is []);
        await WritesOverAsync(pair, "eth0", 0x44);

        pair.Volume.Record.Revision.ShouldBe(revision, "the secondary stays in sync");
        (await pair.RunAsync(A, "ip rule; ip -6 rule; ip route show table all")).ShouldNotContain("954");
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public Task An_open_connection_also_takes_and_leaves_a_link_that_an_IPv4_subnet_names() =>
        An_open_connection_takes_the_link_leaves_it_while_it_is_cut_and_returns(false, "10.1.0.0/16");

    /// <summary>Without a carrier, the kernel asks for the peer's hardware address. Here it asks for longer than any timeout.</summary>
    [Theory(NeedsRoot = true)]
    [InlineData(false)]
    public async Task A_write_does_not_wait_behind_a_pulled_cable(bool isIpv6)
    {
        await using CabledPair pair = await StartAsync(isIpv6, Patient);
        long revision = pair.Volume.Record.Revision;
        await pair.WaitForLinkAsync(LinkState.Up);
        await pair.RunAsync(A, "sysctl -qw net.ipv4.neigh.eth1.mcast_solicit=600 net.ipv6.neigh.eth1.mcast_solicit=600");

        await pair.RunAsync(B, "ip link set eth1 down");
        await Guest.WriteAsync(pair.Volume.GuestUri(), 0x41, lengthMebibytes: 1);

        await WritesOverAsync(pair, "eth0", 0x42);
        pair.Volume.Record.Revision.ShouldBe(revision, "the secondary stays in sync");
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public Task A_write_over_IPv6_does_not_wait_behind_a_pulled_cable() =>
        A_write_does_not_wait_behind_a_pulled_cable(isIpv6: true);

    [Fact(NeedsRoot = true)]
    public async Task A_link_that_drops_large_packets_carries_no_data()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);
        await pair.WaitForLinkAsync(LinkState.Up);

        await pair.RunAsync(B, "ip link set eth1 mtu 1500");

        await pair.WaitForLinkAsync(LinkState.DropsLargePackets);
        await WritesOverAsync(pair, "eth0", 0x41);
    }

    [Fact(NeedsRoot = true)]
    public async Task A_link_carries_no_data_while_a_firewall_drops_its_new_connections()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);
        await pair.RunAsync(B, Firewall(""));
        await pair.WaitForLinkAsync(LinkState.Up);

        await pair.RunAsync(B, Firewall("tcp dport 9541 drop"));

        await pair.WaitForLinkAsync(LinkState.NoAnswer);
        await pair.RunAsync(A, "bash -c ': <>/dev/tcp/10.0.0.2/9541'");
        await Eventually.TrueAsync(() => pair.Volume[B].Log.Contains("uses the usual network"), "the peer has left the link too");
    }

    [Theory(NeedsRoot = true), Trait("Run", "rare")]
    [InlineData("drop")]
    [InlineData("tcp dport 9544 reject with tcp reset")]
    public async Task A_link_is_first_used_when_its_ports_are_opened(string rule)
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);
        await Task.WhenAll(pair.RunAsync(A, Firewall(rule)), pair.RunAsync(B, Firewall(rule)));

        await pair.WaitForLinkAsync(LinkState.NoAnswer);

        (pair.Volume[A].Log + pair.Volume[B].Log).ShouldNotContain("uses the interface");
        (await pair.RunAsync(A, "cat /proc/net/nf_conntrack")).ShouldNotContain("sport=9544 dport=9544");
        await Task.WhenAll(pair.RunAsync(A, Firewall("")), pair.RunAsync(B, Firewall("")));
        await pair.WaitForLinkAsync(LinkState.Up);
        await WritesOverAsync(pair, "eth1", 0x41);
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task The_handshakes_of_a_link_do_not_reach_the_agent_of_the_peer()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);
        long accepted = await CountAsync(B, "TcpPassiveOpens"), begun = await CountAsync(B, "TcpAttemptFails");
        await pair.WaitForLinkAsync(LinkState.Up);

        await Eventually.TrueAsync(async () => await CountAsync(B, "TcpAttemptFails") >= begun + 8, "the handshakes repeat");

        (await CountAsync(B, "TcpPassiveOpens") - accepted).ShouldBeLessThan(4, "only a busy machine resets one too late");

        async Task<long> CountAsync(string node, string counter) =>
            long.Parse(await pair.RunAsync(node, $"nstat -asz {counter} | awk 'NR == 2 {{ print $2 }}'"), CultureInfo.InvariantCulture);
    }

    /// <summary>These are the rules of firewalld's IPv6_rpfilter, strict and loose.</summary>
    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task A_link_over_IPv6_needs_a_loose_check_of_the_reverse_path()
    {
        await using CabledPair pair = await StartAsync(isIpv6: true, Patient);
        await pair.WaitForLinkAsync(LinkState.Up);

        await pair.RunAsync(B, Check("saddr . mark . iif"));
        await pair.WaitForLinkAsync(LinkState.NoAnswer);
        await WritesOverAsync(pair, "eth0", 0x41);

        await pair.RunAsync(B, Check("saddr . mark"));
        await pair.WaitForLinkAsync(LinkState.Up);

        static string Check(string key) => "nft 'flush ruleset; table inet f { chain p { type filter hook prerouting priority 10; "
            + $"meta l4proto ipv6-icmp accept; meta nfproto ipv6 fib {key} oif missing drop; }}; }}'";
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task A_link_that_loses_some_packets_carries_no_data()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);
        await pair.WaitForLinkAsync(LinkState.Up);

        await pair.RunAsync(B, "iptables -w -A INPUT -i eth1 -m statistic --mode random --probability 0.1 -j DROP");

        await pair.WaitForLinkAsync(LinkState.Lossy);
        await WritesOverAsync(pair, "eth0", 0x41);
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task Many_absent_peers_neither_take_a_link_away_nor_delay_its_fallback()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false);
        long revision = pair.Volume.Record.Revision;
        pair.AbsentPeers = 200;
        await pair.WaitForLinkAsync(LinkState.Up);
        await Eventually.TrueAsync(() => pair.Volume[A].Log.Contains("with gone-209 uses the usual network"), "they count as failed");

        (await pair.RunAsync(A, "awk '/^Udp: [0-9]/ { print $7 }' /proc/net/snmp")).Trim().ShouldBe("0", "no send buffer was full");
        await WritesOverAsync(pair, "eth1", 0x41);
        await pair.CutAsync(B, "eth1");
        await WritesOverAsync(pair, "eth0", 0x42);

        pair.Volume.Record.Revision.ShouldBe(revision, "the secondary stays in sync");
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public async Task A_restarted_agent_does_not_use_the_route_that_it_has_left()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);

        // A slow restart must not cause a failover, after which the other node would send the writes.
        ReplicatedVolume volume = pair.Volume.Volume;
        pair.Volume.Volume = volume with { Spec = volume.Spec with { Failover = new() { HeartbeatTimeout = Duration.FromSeconds(60) } } };
        await pair.UntilProtectedAsync();
        await pair.WaitForLinkAsync(LinkState.Up);
        await pair.Volume[A].KillAsync();
        await pair.CutAsync(B, "eth1");

        await pair.Volume[A].StartAsync();

        (await pair.RunAsync(A, "ip rule; ip route show table all")).ShouldNotContain("954");
        await pair.UntilProtectedAsync();
        pair.Volume.Record.Primary.ShouldBe(A);
        await WritesOverAsync(pair, "eth0", 0x41);
    }

    [Fact(NeedsRoot = true)]
    public async Task Each_bad_value_names_its_cause_and_the_link_returns_when_that_is_gone()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, Patient);

        await FaultAsync("10.9.0.0/24", "it has no IPv4 address in its replication network 10.9.0.0/24");
        await FaultAsync("10.1.0.0", "its replication network must be subnets");
        await FaultAsync("eth0", "its replication network eth0 is its usual network");
        await pair.RunAsync(A, "sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.eth1.rp_filter=0");
        string advice = (await FaultAsync("eth1", "its interface eth1 has a strict rp_filter")).Fault.Split("Set the sysctls ")[1];
        advice.ShouldBe("net.ipv4.conf.eth1.rp_filter=2 net.ipv4.conf.eth0.rp_filter=2");
        await pair.RunAsync(A, $"sysctl -qw {advice}");
        await pair.WaitForLinkAsync(LinkState.Up);
        await pair.RunAsync(A, "ip link set eth1 down");
        await FaultAsync("eth1", "its interface eth1 is down");
        await pair.WaitForLinkAsync(LinkState.NoAnswer);
        await WritesOverAsync(pair, "eth0", 0x41);

        await pair.RunAsync(A, "ip link set eth1 up");
        await pair.WaitForLinkAsync(LinkState.Up);
        await WritesOverAsync(pair, "eth1", 0x42);

        Task<NetworkReport> FaultAsync(string network, string cause) =>
            pair.ConfigureUntilAsync(network, report => report.Fault.StartsWith(cause, StringComparison.Ordinal));
    }

    /// <summary>Like firewalld and ufw, it accepts the flows that it knows. The rule applies to all else on the link.</summary>
    private static string Firewall(string rule) => "nft 'flush ruleset; table inet f { chain i { type filter hook input priority 0; "
        + $"ct state established,related accept; iifname eth1 {rule}; }}; }}'";

    /// <summary>On a busy machine, lost probes can take a working link away for a moment. So the write is repeated.</summary>
    private static async Task WritesOverAsync(CabledPair pair, string device, byte pattern)
    {
        await Eventually.TrueAsync(
            async () =>
            {
                long before = await pair.SentBytesAsync(device);
                await Guest.WriteAsync(pair.Volume.GuestUri(), pattern, lengthMebibytes: Mebibytes);
                return await pair.SentBytesAsync(device) - before > 0.95 * (Mebibytes << 20);
            },
            $"a write crosses {device}");
        (await Tool.RunAsync("cmp", [.. new[] { A, B }.Select(node => pair.Volume[node].DiskPath(VolumeFixture.Uid))])).EnsureSuccess();
    }
}
