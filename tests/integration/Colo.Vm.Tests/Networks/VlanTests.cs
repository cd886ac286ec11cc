using System.Text.Json.Nodes;
using Colo.Testing;
using Tool = Colo.Testing.Tool;

namespace Colo.Vm.Tests.Networks;

/// <summary>
/// `make vlan` runs these in a network namespace of their own. The bridges br0 and br1 stand for two nodes. Their ports eth0 and eth1
/// lead to a switch, whose forwarding entries show in which VLAN a frame has arrived. VLAN 1 is untagged on those links.
/// </summary>
public sealed class VlanTests : IAsyncLifetime
{
    private const string Arp = "0806", Ipv6 = "86dd", Tag0 = "8100 0000", Tag1 = "8100 0001", Tag10 = "8100 000a", Tag20 = "8100 0014";
    private const string Tag30 = "8100 001e", ServiceTag20 = "88a8 0014";

    private int sent;

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    public async ValueTask InitializeAsync()
    {
        Environment.GetEnvironmentVariable("COLO_VLAN_TESTS").ShouldBe("1", "these tests change the network, so run `make vlan`");
        await IpAsync(
            """
            link add switch up type bridge vlan_filtering 1 ageing_time 1000000
            link add br0 up type bridge
            link add br1 up type bridge vlan_filtering 1
            link add eth0 up master br0 type veth peer name port0
            link add eth1 up master br1 type veth peer name port1
            link set port0 up master switch
            link set port1 up master switch
            """);
        await RunAsync("printf 'vlan add dev %s vid 2-4094\\n' eth1 port0 port1 | bridge -batch -");
    }

    public async ValueTask DisposeAsync()
    {
        if (Environment.GetEnvironmentVariable("COLO_VLAN_TESTS") == "1")
        {
            await RunAsync("printf 'link delete %s\\n' eth0 eth1 br0 br1 switch | ip -force -batch -");
        }
    }

    [Fact(Explicit = true)]
    public async Task An_access_port_works_after_the_remedy_and_stays_in_its_vlan_through_a_lockstep_and_changes_of_the_bridge()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await using VlanCard card = new("br0", vlan: 10);
        string refusal = (await Should.ThrowAsync<IOException>(() => card.GoLiveAsync(Token))).Message;
        refusal.ShouldContain("the bridge br0 does not filter VLANs");
        (await Should.ThrowAsync<IOException>(() => card.Networks.PrepareAsync(Token))).Message.ShouldBe(refusal);
        string remedy = refusal.Split("run: ")[1];
        string manual = await File.ReadAllTextAsync(Path.Combine(Testing.Local.Built.Repository, "docs/vms/networks.md"), Token);
        string setup = manual.Split("```sh\n")[1].Split("```")[0];
        setup.ShouldContain(remedy);
        await RunAsync(setup);
        string node = await RunAsync("bridge vlan show");

        await card.ConnectAsync(Token);
        await UntilAnnouncedAsync("switch", "10 port0");
        await UntilAnnouncedAsync("br0", $"10 {card.Tap}");
        (await VlansOfAsync(card)).ShouldBe("10 PVID Egress Untagged");
        (await RunAsync($"bridge vlan show | grep -v {card.Tap}")).ShouldBe(node);
        string[] frames = [Tag1 + Arp, Tag20 + Arp, Tag0 + Arp, Ipv6, Arp];
        (await ArrivalsAsync(card, frames)).ShouldBe("- - 10 10 10");

        card.Networks.IsAnnounced = false;
        await card.Networks.ConnectAsync(Token);
        (await ArrivalsAsync(card, [Tag10 + Tag20 + Arp, .. frames])).ShouldBe("- - - 10 10 10");

        card.Networks.HasLostBridge.ShouldBeFalse();
        await IpAsync("link set br0 type bridge vlan_filtering 0");
        card.Networks.HasLostBridge.ShouldBeTrue();
        (await Should.ThrowAsync<IOException>(() => card.Networks.ConnectAsync(Token))).Message.ShouldBe(refusal);
        (await RunAsync($"ip link show dev {card.Tap} up")).ShouldBe("");
        await IpAsync("link set br0 type bridge vlan_filtering 1 vlan_protocol 802.1ad");
        (await Should.ThrowAsync<IOException>(() => card.Networks.PrepareAsync(Token))).Message.ShouldContain("uses 802.1ad");

        await IpAsync("link delete br0\nlink add br0 up type bridge\nlink set eth0 master br0");
        await RunAsync(setup);
        await card.Networks.ConnectAsync(Token);
        (await ArrivalsAsync(card, frames)).ShouldBe("- - 10 10 10");
    }

    [Fact(Explicit = true)]
    public async Task A_trunk_has_only_its_vlans_and_is_announced_in_each_when_it_moves()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await RunAsync("bridge vlan add dev eth0 vid 2-4094; ip link set br0 type bridge vlan_filtering 1");
        await using (VlanCard source = new("br0", vlan: 10, trunk: "10,20-21"))
        {
            await source.GoLiveAsync(Token);
            await UntilAnnouncedAsync("switch", "10 port0, 20 port0, 21 port0");
            (await VlansOfAsync(source)).ShouldBe("10 PVID Egress Untagged, 20, 21");
            (await ArrivalsAsync(source, Tag1 + Arp, Tag30 + Arp, Tag20 + Arp, Arp)).ShouldBe("- - 20 10");
        }

        await using VlanCard target = new("br1", trunk: "1,10,20-21");
        await target.GoLiveAsync(Token);

        await UntilAnnouncedAsync("switch", "1 port1, 10 port1, 20 port1, 21 port1");
        await UntilAnnouncedAsync("br1", $"1 {target.Tap}, 10 {target.Tap}, 20 {target.Tap}, 21 {target.Tap}");
        (await VlansOfAsync(target)).ShouldBe("1, 10, 20, 21");
        (await ArrivalsAsync(target, Arp, Tag0 + Arp, Tag1 + Tag30 + Arp, Tag1 + Arp, Tag20 + Arp)).ShouldBe("- - - 1 20");
    }

    [Fact(Explicit = true)]
    public async Task A_card_without_vlans_has_only_the_default_vlan_even_with_two_tags()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await using VlanCard card = new("br1");
        await card.GoLiveAsync(Token);
        string[] frames = [Tag20 + Arp, Tag1 + Tag20 + Arp, Tag0 + Tag20 + Arp, ServiceTag20 + Arp, Arp];

        (await ArrivalsAsync(card, frames)).ShouldBe("- - - - 1");

        // This shows that the bridge alone would let those frames into VLAN 20.
        await RunAsync($"tc qdisc delete dev {card.Tap} ingress");
        (await ArrivalsAsync(card, frames)).ShouldBe("- 20 20 1 1");
    }

    [Fact(Explicit = true)]
    public async Task The_command_of_the_manual_keeps_a_vlan_interface_of_the_node_working()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await RunAsync(
            $"""
            ip link add link br0 name br0.5 address {VlanCard.Mac} type vlan id 5
            bridge vlan add dev br0 vid 5 self
            bridge vlan add dev eth0 vid 2-4094
            ip link set br0 type bridge vlan_filtering 1
            sysctl -qw net/ipv4/conf/br0.5/arp_notify=1
            ip address add 192.0.2.2/24 dev br0.5
            ip link set br0.5 up
            """);

        await UntilAnnouncedAsync("switch", "5 port0");
    }

    [Fact(Explicit = true)]
    public async Task A_trunk_can_have_all_vlans()
    {
        Eventually.Bound = TimeSpan.FromMinutes(4);
        await using VlanCard card = new("br1", vlan: 10, trunk: "1-4094");
        await card.GoLiveAsync(Token);

        (await ArrivalsAsync(card, Tag1 + Arp, "8100 0ffe" + Ipv6, Arp)).ShouldBe("1 4094 10");
    }

    private static async Task<string> RunAsync(string script) => (await Tool.RunAsync("bash", "-ec", script)).EnsureSuccess().Trim();

    private static Task<string> IpAsync(string commands) => RunAsync($"ip -batch - <<END\n{commands}\nEND");

    private static async Task<string> VlansOfAsync(VlanCard card) => string.Join(
        ", ",
        JsonNode.Parse(await RunAsync($"bridge -json vlan show dev {card.Tap}"))![0]!["vlans"]!.AsArray()
            .Select(vlan => string.Join(' ', (vlan!["flags"]?.AsArray() ?? []).Prepend(vlan["vlan"]))));

    private static async Task<ILookup<string, JsonNode>> EntriesAsync(string bridge) =>
        JsonNode.Parse(await RunAsync($"bridge -json fdb show br {bridge} dynamic"))!.AsArray().OfType<JsonNode>()
            .ToLookup(entry => (string)entry["mac"]!, StringComparer.Ordinal);

    private static async Task UntilAnnouncedAsync(string bridge, string expected)
    {
        string seen = "";
        await Task.WhenAny(Eventually.TrueAsync(
            async () => (seen = string.Join(
                ", ",
                (await EntriesAsync(bridge))[VlanCard.Mac].OrderBy(entry => (int)entry["vlan"]!)
                    .Select(entry => $"{entry["vlan"]} {entry["ifname"]}"))) == expected,
            "the card is announced"));
        seen.ShouldBe(expected);
    }

    /// <summary>The VLAN in which each frame reaches the switch, or "-". Each has its own source address. The last must arrive.</summary>
    private async Task<string> ArrivalsAsync(VlanCard card, params string[] headers)
    {
        string[] sources = [.. headers.Select(_ => $"52:54:00:00:01:{++sent:x2}")];
        foreach ((string source, string header) in sources.Zip(headers))
        {
            await card.SendAsync(source, header);
        }

        await Eventually.TrueAsync(async () => (await EntriesAsync("switch")).Contains(sources[^1]), "the last frame arrives");
        ILookup<string, JsonNode> entries = await EntriesAsync("switch");
        return string.Join(' ', sources.Select(source => entries[source].SingleOrDefault()?["vlan"]?.ToString() ?? "-"));
    }
}
