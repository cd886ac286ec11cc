using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed class KeeperLinkTests
{
    [Fact]
    public void An_endpoint_that_would_inflate_the_order_of_the_primary_is_rejected()
    {
        VmEndpoint largest = new()
        {
            Address = "ffff:ffff:ffff:ffff:ffff:ffff:255.255.255.255",
            Key = new('f', 64),
            MigrationPort = 65535,
            PacketPorts = { Enumerable.Repeat(65535, 8) },
        };
        KeeperLink.Require(new() { Endpoint = largest });

        largest.PacketPorts.Add(Enumerable.Repeat(1, 256));
        Should.Throw<InvalidDataException>(() => KeeperLink.Require(new() { Endpoint = largest }));
    }
}
