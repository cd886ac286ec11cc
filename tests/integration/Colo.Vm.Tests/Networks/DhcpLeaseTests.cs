using System.Net;
using Colo.VmKeeper;

namespace Colo.Vm.Tests.Networks;

public sealed class DhcpLeaseTests
{
    private const int TypeOffset = 242;

    private static readonly DhcpLease Lease = new(new([], []), 1500);

    [Theory]
    [InlineData(15, 5)]
    [InlineData(16, 6)]
    public void Only_the_guests_address_is_acknowledged(byte host, byte answer) =>
        Lease.Answer(Request(0, 53, 1, 3, 50, 4, 10, 0, 2, host)).ShouldNotBeNull().Message[TypeOffset].ShouldBe(answer);

    [Fact]
    public void A_truncated_request_gets_no_answer()
    {
        byte[] request = Request(12, 2, 65, 66, 53, 1, 1);
        Lease.Answer(request).ShouldNotBeNull();
        Enumerable.Range(0, request.Length).Where(length => Lease.Answer(request.AsSpan(0, length)) is not null).ShouldBeEmpty();
    }

    [Fact]
    public void A_long_search_list_is_cut_to_what_every_client_accepts() =>
        new DhcpLease(new([], [.. Enumerable.Repeat(new string('a', 60), 30)]), 1500)
            .Answer(Request(53, 1, 1)).ShouldNotBeNull().Message.Length.ShouldBeInRange(480, 548);

    [Fact]
    public void The_guest_searches_its_own_namespace_on_the_ipv4_servers()
    {
        GuestDns dns = GuestDns.Parse("search ops.svc.k8s svc.k8s corp. .\nnameserver fd00::a\nnameserver 10.96.0.10\n", "shop");
        dns.SearchDomains.ShouldBe(["shop.svc.k8s", "svc.k8s", "corp"]);
        dns.Servers.ShouldBe([IPAddress.Parse("10.96.0.10")]);
    }

    private static byte[] Request(params byte[] options) => [1, .. new byte[235], 99, 130, 83, 99, .. options];
}
