using System.Net;
using Colo.Agent.Options;
using Colo.Agent.Volumes;

namespace Colo.Agent.Tests;

/// <summary>Opens no connection, so that a broken rule cannot reach the metadata service of the test's machine.</summary>
public sealed class SourcePolicyTests
{
    private static readonly IPNetwork[] Cluster = [IPNetwork.Parse("203.0.113.0/25"), IPNetwork.Parse("2001:db8:1::/64")];

    [Theory]
    [InlineData("10.244.1.5"), InlineData("172.31.255.1"), InlineData("192.168.1.1"), InlineData("100.64.0.1"), InlineData("198.18.0.1")]
    [InlineData("fd00:10:96::1"), InlineData("fec0::1"), InlineData("169.254.169.254"), InlineData("fe80::1"), InlineData("::1")]
    [InlineData("::ffff:10.96.0.1"), InlineData("::10.96.0.1"), InlineData("::ffff:0:10.96.0.1"), InlineData("64:ff9b::10.96.0.1")]
    [InlineData("64:ff9b:1::10.96.0.1"), InlineData("64:ff9b::169.254.169.254"), InlineData("2002:a60:1::1"), InlineData("2001::1")]
    public void A_private_address_is_denied_in_each_form_before_the_operator_has_called(string address) =>
        new SourcePolicy(new(), isInCluster: true, inside: null).Of(IPAddress.Parse(address)).ShouldBe(SourceVerdict.Denied);

    [Theory]
    [InlineData("203.0.113.5", false), InlineData("::ffff:203.0.113.5", false), InlineData("64:ff9b::203.0.113.5", false)]
    [InlineData("2001:db8:1::5", false), InlineData("2001:db8:1::5%1", false)]
    [InlineData("203.0.113.200", true), InlineData("64:ff9b::203.0.113.200", true), InlineData("2001:db8:2::5", true)]
    public void A_public_address_waits_for_the_operator_and_is_allowed_only_outside_the_cluster(string text, bool isAllowed)
    {
        IPAddress address = IPAddress.Parse(text);

        new SourcePolicy(new(), isInCluster: true, inside: null).Of(address).ShouldBe(SourceVerdict.Unknown);
        new SourcePolicy(new(), isInCluster: true, Cluster).Of(address).ShouldBe(isAllowed ? SourceVerdict.Allowed : SourceVerdict.Denied);
    }

    [Fact]
    public void An_administrator_opens_single_servers()
    {
        SourcePolicy policy = new(new SourceOptions { Allow = ["10.1.2.3/32", "203.0.113.5/32"] }, isInCluster: true, Cluster);

        policy.Of(IPAddress.Parse("10.1.2.3")).ShouldBe(SourceVerdict.Allowed);
        policy.Of(IPAddress.Parse("203.0.113.5")).ShouldBe(SourceVerdict.Allowed);
        policy.Of(IPAddress.Parse("10.1.2.4")).ShouldBe(SourceVerdict.Denied);
    }

    [Theory]
    [InlineData("192.168.1.1", true), InlineData("203.0.113.5", true)]
    [InlineData("169.254.169.254", false), InlineData("fe80::1", false), InlineData("10.9.0.1", false)]
    public void Without_a_cluster_the_user_reaches_private_networks(string address, bool isAllowed) =>
        new SourcePolicy(new() { Deny = ["10.9.0.0/16"] }, isInCluster: false, inside: null).Of(IPAddress.Parse(address))
            .ShouldBe(isAllowed ? SourceVerdict.Allowed : SourceVerdict.Denied);

    [Fact]
    public void The_networks_of_all_routes_but_the_default_ones_are_nearby()
    {
        string[] ipv4 =
        [
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT",
            "eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0   ",
            "tun0\t00000080\t010200C0\t0003\t0\t0\t0\t00000080\t0\t0\t0   ",
            "tunl0\t407100CB\t020200C0\t0003\t0\t0\t0\tC0FFFFFF\t0\t0\t0   ",
        ];
        string[] ipv6 = [Route(new string('0', 32), "00"), Route("20010db8000100000000000000000040", "7a")];

        NearbyNetworks.OfRoutes(ipv4, ipv6).Select(network => network.ToString()).ShouldBe(["203.0.113.64/26", "2001:db8:1::40/122"]);
        NearbyNetworks.Read().ShouldContain(IPNetwork.Parse("127.0.0.1/32"));

        static string Route(string to, string length) => $"{to} {length} {new string('0', 32)} 00 {new string('0', 32)} 00000100     eth0";
    }
}
