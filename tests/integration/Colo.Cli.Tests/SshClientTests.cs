using Colo.Cli.VmAccess;

namespace Colo.Cli.Tests;

public sealed class SshClientTests
{
    [Theory]
    [InlineData("fe80::1 2001:db8::5 169.254.0.7 192.0.2.5", "192.0.2.5")]
    [InlineData("127.0.0.1 2001:db8::5", "2001:db8::5")]
    public void The_route_prefers_a_routable_IPv4_address(string reported, string chosen) =>
        RouteTo(reported).ShouldBe([$"HostName={chosen}"]);

    [Fact]
    public void A_guest_cannot_report_an_option_a_name_or_the_machine_of_the_user() =>
        Should.Throw<CommandException>(() => RouteTo("-v host.example ::1 0.0.0.0 ::ffff:127.0.0.1")).Message.ShouldContain("no address");

    private static string[] RouteTo(string addresses) => SshClient.RouteToReportedAddress(new(
        new()
        {
            Metadata = new() { Name = "erp" },
            Spec = new() { Memory = new(1 << 30), Disks = [] },
            Status = new() { Addresses = addresses.Split(' ') },
        },
        new() { Node = "a", Token = 1 },
        new() { Networks = [new() { Name = "lan", Bridge = "br0" }] }));
}
