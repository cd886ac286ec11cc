using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Nbd.Server;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Tests;

public sealed class PeerNamesTests
{
    private static readonly NbdPeer Nameless = new("192.0.2.1:40000");

    [Fact]
    public void A_peer_without_a_certificate_is_refused_wherever_certificates_are_configured()
    {
        PeerNames peers = PeersOf(new() { Tls = new() { Directory = "/etc/colo/tls" } });
        peers.RefusalOfOperator(certificate: null, isTcp: true, Nameless.Address).ShouldBe("it presents no certificate");
        peers.RefusalOfAgent(Nameless).ShouldBe("it presents no certificate");
        peers.RefusalOfGuest(Nameless, "disk.default").ShouldBe("it presents no certificate");
        peers.MayOpen(Nameless, "disk.default").ShouldBeFalse();
    }

    [Fact]
    public void No_certificate_is_needed_on_a_unix_socket_or_if_TLS_is_turned_off()
    {
        PeersOf(new() { Tls = new() { Directory = "/etc/colo/tls" } }).RefusalOfOperator(certificate: null, isTcp: false, "unix")
            .ShouldBeNull();
        PeersOf(new() { Tls = new() { Directory = "/etc/colo/tls" }, GuestTls = "none" }).RefusalOfGuest(Nameless, "disk.default")
            .ShouldBeNull();
        PeerNames plain = PeersOf(new());
        plain.RefusalOfOperator(certificate: null, isTcp: true, Nameless.Address).ShouldBeNull();
        plain.RefusalOfAgent(Nameless).ShouldBeNull();
    }

    private static PeerNames PeersOf(AgentOptions options) => new(options, TimeProvider.System, NullLogger<PeerNames>.Instance);
}
