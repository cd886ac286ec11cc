using System.Text.Json;
using Colo.Contracts;
using Colo.Operator.Vms.Policies;

namespace Colo.Operator.Tests.Vms;

public sealed class PolicyTranslationTests
{
    private const string OwnIn = "in TCP: colo.dev/vm-uid In db";
    private const string OwnOut = "out TCP: colo.dev/vm-uid In db";
    private const string AllPorts = "in 61000/TCP 61001/TCP 61002/UDP";
    private const string NoVm = "colo.dev/vm-uid DoesNotExist";
    private const string InShop = " @ kubernetes.io/metadata.name In shop";

    private static readonly Guest Db = GuestOf(
        "db", "shop", new() { Port = 22, Name = "ssh" }, new() { Port = 5432 }, new() { Port = 53, Protocol = PortProtocol.UDP });

    private static readonly Guest[] Guests =
        [Db, GuestOf("web", "shop", new VmPortSpec { Port = 80 }), GuestOf("far", "lab", new() { Port = 22 }, new() { Port = 80 })];

    [Theory]
    [InlineData("{'podSelector': {'matchLabels': {'app': 'web'}}, 'policyTypes': ['Ingress', 'Egress']}")]
    [InlineData("{'podSelector': {}, 'policyTypes': ['Ingress'], 'ingress': [{}]}")]
    public void Without_a_limit_only_the_declared_ports_are_open(string policy) => Rules(policy).ShouldBe([OwnIn, $"{AllPorts}: all"]);

    [Fact]
    public void A_default_denial_leaves_only_the_lockstep() =>
        Rules("{'podSelector': {}, 'policyTypes': ['Ingress', 'Egress']}").ShouldBe([OwnIn, OwnOut]);

    [Theory]
    [InlineData("{'protocol': 'TCP', 'port': 5432}", "61001/TCP")]
    [InlineData("{'protocol': 'TCP', 'port': 'ssh'}", "61000/TCP")]
    [InlineData("{'protocol': 'TCP', 'port': 23, 'endPort': 65535}", "61001/TCP")]
    [InlineData("{'protocol': 'UDP'}", "61002/UDP")]
    [InlineData("{'protocol': 'TCP', 'port': 53}", null)]
    [InlineData("{'protocol': 'TCP', 'port': 61000}", null)]
    public void A_rule_names_the_ports_of_the_guest(string port, string? opened) =>
        Rules(Ingress($"'ports': [{port}]")).ShouldBe(opened is null ? [OwnIn] : [OwnIn, $"in {opened}: all"]);

    [Theory]
    [InlineData("{'podSelector': {'matchLabels': {'app': 'web'}}}", $"app In web, {NoVm}{InShop} | colo.dev/vm-uid In web")]
    [InlineData("{'podSelector': {}}", $"{NoVm}{InShop} | colo.dev/vm-uid In db web")]
    [InlineData("{'namespaceSelector': {'matchLabels': {'team': 'lab'}}}", $"{NoVm} @ team In lab | colo.dev/vm-uid In far")]
    [InlineData("{'namespaceSelector': {'matchLabels': {'team': 'colo'}}}", $"{NoVm} @ team In colo")]
    [InlineData("{'namespaceSelector': {}, 'podSelector': {'matchLabels': {'colo.dev/vm-name': 'far'}}}", "colo.dev/vm-name In far @ ")]
    [InlineData("{'ipBlock': {'cidr': '192.0.2.0/24'}}", "192.0.2.0/24")]
    public void Peers_are_seen_from_the_namespace_of_the_VM(string peer, string translated) =>
        Rules(Ingress($"'from': [{peer}]")).ShouldBe([OwnIn, $"{AllPorts}: {translated}"]);

    [Fact]
    public void An_outgoing_rule_reaches_other_VMs_at_the_ports_of_their_pods() =>
        Rules("{'policyTypes': ['Egress'], 'egress': [{'ports': [{'protocol': 'TCP', 'port': 80}]}]}")[2..].ShouldBe(
            [OwnOut, "out 80/TCP: all", "out 61000/TCP: colo.dev/vm-uid In web", "out 61001/TCP: colo.dev/vm-uid In far"]);

    [Theory]
    [InlineData("", "192.0.2.0/24 except 192.0.2.0/28")]
    [InlineData("'from': [{'ipBlock': {'cidr': '0.0.0.0/0'}}]", "192.0.2.0/24 except 192.0.2.0/28")]
    [InlineData("'from': [{'ipBlock': {'cidr': '192.0.2.128/25'}}]", "192.0.2.128/25")]
    [InlineData("'from': [{'ipBlock': {'cidr': '192.0.2.1/32'}}]", null)]
    [InlineData("'from': [{'podSelector': {}}]", null)]
    public void A_tenant_cannot_widen_the_administrators_blocks(string rule, string? admitted) =>
        Rules(Ingress(rule), portsFrom: "[{'ipBlock': {'cidr': '192.0.2.0/24', 'except': ['192.0.2.0/28']}}]")
            .ShouldBe(admitted is null ? [OwnIn] : [OwnIn, $"{AllPorts}: {admitted}"]);

    [Fact]
    public void A_client_must_match_the_selectors_of_tenant_and_administrator() =>
        Rules(Ingress("'from': [{'podSelector': {'matchLabels': {'app': 'x'}}}]"), "[{'namespaceSelector': {'matchLabels': {'a': 'b'}}}]")
            .ShouldBe([OwnIn, $"{AllPorts}: app In x, {NoVm}{InShop}, a In b"]);

    [Fact]
    public void A_tenant_cannot_widen_the_administrators_limit_of_outgoing_traffic() => Rules(
        "{'policyTypes': ['Egress'], 'egress': [{}]}",
        ofAdministrator: "[{'podSelector': {'matchLabels': {'colo.dev/vm-namespace': 'shop'}}, 'policyTypes': ['Egress']}]")
        .ShouldBe([OwnIn, $"{AllPorts}: all"]);

    internal static T Parse<T>(string json) => JsonSerializer.Deserialize<T>(json.Replace('\'', '"'), NetworkPolicy.Json)!;

    /// <summary>One line for each rule that is in effect.</summary>
    internal static string[] Describe(PolicySpec spec)
    {
        return
        [
            .. (spec.Ingress ?? []).Select(rule => Line("in", rule, rule.From)),
            .. (spec.PolicyTypes.Contains(PolicyType.Egress) ? spec.Egress ?? [] : []).Select(rule => Line("out", rule, rule.To)),
        ];

        static string Line(string way, PolicyRule rule, IReadOnlyList<PolicyPeer>? peers) =>
            $"{way} {string.Join(' ', (rule.Ports ?? []).Select(port => $"{port.Port}/{port.Protocol}".TrimStart('/')))}: "
            + (peers is null or [] ? "all" : string.Join(" | ", peers.Select(Peer)));

        static string Peer(PolicyPeer peer) => peer.IpBlock is { } block
            ? string.Join(" except ", [block.Cidr, .. block.Except ?? []])
            : Selector(peer.PodSelector) + (peer.NamespaceSelector is null ? "" : $" @ {Selector(peer.NamespaceSelector)}");

        static string Selector(ClaimSelector? selector) => string.Join(
            ", ", Peers.RequirementsOf(selector).Select(rule => string.Join(' ', [rule.Key, $"{rule.Operator}", .. rule.Values ?? []])));
    }

    private static string Ingress(string rule) => $"{{'podSelector': {{}}, 'policyTypes': ['Ingress'], 'ingress': [{{{rule}}}]}}";

    private static string[] Rules(string policy, string portsFrom = "[]", string ofAdministrator = "[]") => Describe(
        new PolicyTranslation("colo", Db, Guests)
        {
            PortsFrom = Parse<PolicyPeer[]>(portsFrom),
            OfAdministrator = Parse<PolicySpec[]>(ofAdministrator),
        }.Translate([Parse<PolicySpec>(policy)]));

    private static Guest GuestOf(string name, string space, params VmPortSpec[] ports) => new(name, space, name)
    {
        Labels = new Dictionary<string, string>(StringComparer.Ordinal) { ["app"] = name },
        NamespaceLabels = new Dictionary<string, string>(StringComparer.Ordinal) { ["team"] = space },
        Networks = [new() { Name = "default", Ports = ports }],
    };
}
