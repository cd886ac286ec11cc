using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>A Protected volume on two agents, each in a network namespace. eth0 is their usual network, and eth1 a direct cable.</summary>
internal sealed class CabledPair(bool isIpv6) : IAsyncDisposable
{
    public const string A = "node-a", B = "node-b";

    private readonly string run = "cp" + RandomNumberGenerator.GetHexString(6, lowercase: true);
    private AgentUnderTest[] agents = [];

    /// <summary>Further peers in the cable's subnet, which do not exist.</summary>
    public int AbsentPeers { get; set; }

    public VolumeFixture Volume { get; private set; } = null!;

    /// <param name="arguments">For both agents.</param>
    public static async Task<CabledPair> StartAsync(bool isIpv6 = false, params string[] arguments)
    {
        CabledPair pair = new(isIpv6);
        try
        {
            await pair.CreateAsync(arguments);
            return pair;
        }
        catch
        {
            await pair.DisposeAsync();
            throw;
        }
    }

    public async Task<string> RunAsync(string node, string script) =>
        (await Tool.RunAsync("ip", "netns", "exec", run + node, "sh", "-ec", $"PATH=$PATH:/usr/sbin:/sbin; {script}")).EnsureSuccess();

    /// <summary>Drops all that arrives on the interface. Neither end loses its carrier.</summary>
    public Task CutAsync(string node, string device, bool isCut = true) =>
        RunAsync(node, $"{(isIpv6 ? "ip6tables" : "iptables")} -w {(isCut ? "-A" : "-D")} INPUT -i {device} -j DROP");

    public async Task<long> SentBytesAsync(string device) =>
        long.Parse(await RunAsync(A, $"cat /sys/class/net/{device}/statistics/tx_bytes"), CultureInfo.InvariantCulture);

    /// <summary>Configures both agents as the operator does, until the report of the first one fits.</summary>
    public async Task<NetworkReport> ConfigureUntilAsync(string network, Func<NetworkReport, bool> holds)
    {
        NetworkReport report = new();
        await Eventually.TrueAsync(
            async () =>
            {
                await ConfigureAsync(B, A, network);
                return holds(report = await ConfigureAsync(A, B, network));
            },
            $"the network {network} has the expected report");
        return report;
    }

    public Task WaitForLinkAsync(LinkState state, string network = "eth1") =>
        ConfigureUntilAsync(network, report => report.Links is [var link] && link.State == state);

    public Task UntilProtectedAsync() =>
        Volume.UntilAsync(outcome => outcome is { Status.Phase: VolumePhase.Protected, Plan.Actions: [] }, "it is Protected");

    public async ValueTask DisposeAsync()
    {
        foreach (AgentUnderTest agent in agents)
        {
            await agent.DisposeAsync();
        }

        await (Volume?.DisposeAsync() ?? ValueTask.CompletedTask);
        await Task.WhenAll(Tool.RunAsync("ip", "netns", "delete", run + A), Tool.RunAsync("ip", "netns", "delete", run + B));
    }

    private async Task CreateAsync(string[] arguments)
    {
        (await Tool.BashAsync(
            $"""
            set -e
            ip netns add {run}{A}
            ip netns add {run}{B}
            ip -n {run}{A} link add eth0 type veth peer name eth0 netns {run}{B}
            ip -n {run}{A} link add eth1 mtu 9000 type veth peer name eth1 mtu 9000 netns {run}{B}
            """)).EnsureSuccess();
        Volume = await VolumeFixture.StartAsync(async group =>
            agents = await Task.WhenAll(StartAgentAsync(group, A, 1, arguments), StartAgentAsync(group, B, 2, arguments)));
        Volume.Volume = Volume.Volume with { Spec = Volume.Volume.Spec with { Placement = new() { PrimaryNode = A } } };
        await UntilProtectedAsync();
    }

    private async Task<AgentUnderTest> StartAgentAsync(AgentGroup group, string node, int number, string[] arguments)
    {
        (string usual, string link, string prefix) =
            isIpv6 ? ($"fd00::{number}", $"fd01::{number}", "64 nodad") : ($"10.0.0.{number}", $"10.1.0.{number}", "24");
        await RunAsync(
            node,
            $"""
            sysctl -qw net.ipv4.conf.all.rp_filter=2 net.ipv6.conf.eth1.keep_addr_on_down=1
            ip address add {usual}/{prefix} dev eth0
            ip address add {link}/{prefix} dev eth1
            for device in lo eth0 eth1; do ip link set $device up; done
            """);
        return await AgentUnderTest.StartUnderAsync(
            ["ip", "netns", "exec", run + node], node, group.Root, group.ArbiterDirectory,
            ["--replication-listen", $"{new IPEndPoint(IPAddress.Parse(usual), 9541)}", .. arguments]);
    }

    private async Task<NetworkReport> ConfigureAsync(string node, string other, string network)
    {
        NodeStatus peer = (await Volume[other].Client.StatusAsync(new())).Node;
        string address = $"{IPEndPoint.Parse(peer.ReplicationAddress).Address}";
        return await Volume[node].Client.Setup.ConfigureAsync(new()
        {
            ReplicationNetwork = network,
            Peers =
            {
                new LinkPeer { Node = other, Address = address, LinkAddresses = { peer.LinkAddresses } },
                Enumerable.Range(10, AbsentPeers).Select(n =>
                    new LinkPeer { Node = $"gone-{n}", Address = $"10.0.0.{n}", LinkAddresses = { $"10.1.0.{n}/24" }, IsOffline = true }),
            },
        });
    }
}
