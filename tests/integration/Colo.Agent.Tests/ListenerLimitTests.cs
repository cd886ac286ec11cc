using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Colo.Agent.Listeners;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing;
using Colo.Testing.Tls;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Untrusted connections can occupy only a limited part of each listener, and cannot lock out other clients.</summary>
public sealed class ListenerLimitTests : IAsyncLifetime
{
    private static readonly IPAddress Stranger = IPAddress.Parse("127.0.0.2");

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly TestAuthority authority = new("cluster-ca");
    private readonly List<(Socket Socket, int Port)> held = [];
    private readonly int grpcPort = LoopbackPort.FindFree();
    private AgentUnderTest agent = null!;

    public async ValueTask InitializeAsync()
    {
        await authority.MountAsync(directory.File("tls"), TestAuthority.AgentName);
        agent = await Hosted.StartAgentAsync(
            "a", directory.Path, directory.File("arb"),
            "--tls-directory", directory.File("tls"),
            "--grpc-listen", $"unix:{Path.Combine(directory.Path, "a", "grpc.sock")},0.0.0.0:{grpcPort}");
    }

    [Theory]
    [InlineData("grpc")]
    [InlineData("nbd")]
    public async Task A_url_in_a_clients_certificate_is_not_requested(string protocol)
    {
        using DownloadBait bait = new();
        using Socket socket = await ConnectAsync(protocol == "grpc" ? grpcPort : PortOf(agent.ReplicationAddress));
        NetworkStream stream = new(socket);
        if (protocol == "nbd")
        {
            byte[] startTls = [0, 0, 0, 1, .. "IHAVEOPT"u8, 0, 0, 0, 5, 0, 0, 0, 0];
            await stream.ReadExactlyAsync(new byte[18]);
            await stream.WriteAsync(startTls);
            await stream.ReadExactlyAsync(new byte[20]);
        }

        await using SslStream tls = new(stream, leaveInnerStreamOpen: false, (_, _, _, _) => true);
        SslStreamCertificateContext context = SslStreamCertificateContext.Create(bait.Certificate, null, offline: true);
        await Should.ThrowAsync<Exception>(async () =>
        {
            await tls.AuthenticateAsClientAsync(new() { TargetHost = "a", ClientCertificateContext = context }, CancellationToken.None);
            await tls.ReadExactlyAsync(new byte[1]);
        });

        await Eventually.TrueAsync(() => agent.Log.Contains("CN=bait", StringComparison.Ordinal), "the certificate is refused");
        bait.WasRequested.ShouldBeFalse();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Thousands_of_idle_connections_block_neither_calls_nor_scrapes_nor_the_guest()
    {
        new VolumeRecordFile(agent.ArbiterDirectory, "v").TryCreate(new("v", 1, "a", "", SecondaryState.None)).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(Request("v", 1, Role.Primary));
        int metrics = PortOf(agent.MetricsAddress);
        int replication = PortOf(agent.ReplicationAddress);
        foreach (int port in new[] { grpcPort, metrics, replication })
        {
            for (int i = 0; i < 1000; i++)
            {
                await ConnectAsync(port);
            }

            (await agent.Client.StatusAsync(new StatusRequest())).Node.Node.ShouldBe("a");
            (await agent.ScrapeAsync()).ShouldContain("colo_volume_term");
            await Guest.WriteAsync(agent.GuestUri("v"), 1, "0", "64k");
        }

        await Eventually.TrueAsync(() => Open(grpcPort) <= ListenerLimits.Handshakes, "of gRPC few are left");
        await Eventually.TrueAsync(() => Open(metrics) <= ListenerLimits.MetricsConnections, "of the metrics, too");
        await Eventually.TrueAsync(() => Open(replication) <= Colo.Nbd.Wire.NbdLimits.MaxHandshakesPerAddress, "and of replication");

        await Eventually.TrueAsync(() => held.All(h => IsClosed(h.Socket)), "silent connections end by themselves");
        agent.Log.ShouldContain("too many connections");
        agent.Log.Split('\n').Length.ShouldBeLessThan(200, "a flood of connections is no flood of lines");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(2)]
    [InlineData(100)]
    public async Task Silent_connections_from_several_addresses_keep_out_no_probe(int addresses)
    {
        using HttpClient kubelet = new();
        for (int i = 0; i < 4 * ListenerLimits.MetricsConnections; i++)
        {
            await ConnectAsync(PortOf(agent.MetricsAddress), new IPAddress([127, 0, 1, (byte)(1 + (i % addresses))]));
        }

        foreach (string probe in new[] { "healthz", "readyz" })
        {
            (await kubelet.GetStringAsync($"http://{agent.MetricsAddress}/{probe}")).ShouldBe("Healthy");
        }
    }

    /// <summary>On many networks a pod has the address of its node, and so of an agent or an operator there.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task Silent_connections_do_not_keep_out_a_peer_with_a_certificate_that_has_the_same_address()
    {
        using X509Certificate2 operators = authority.Issue(TestAuthority.OperatorName);
        foreach (int port in new[] { grpcPort, PortOf(agent.ReplicationAddress) })
        {
            for (int i = 0; i < 400; i++)
            {
                await ConnectAsync(port, new IPAddress([127, 0, 0, (byte)(1 + (i % 8))]));
            }
        }

        (await TlsTests.StatusAsync(grpcPort, operators)).Node.Node.ShouldBe("a");
        using X509Certificate2 agents = authority.Issue(TestAuthority.AgentName);
        NbdClientException answer = await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(new NbdClientOptions
        {
            Endpoint = NbdEndpoint.Tcp("127.0.0.1", PortOf(agent.ReplicationAddress), "v@1", useTls: true),

            // The default is too short on a busy machine. An agent that keeps a peer out closes its connection, so that still fails.
            HandshakeTimeout = TimeSpan.FromMinutes(1),
            Tls = new()
            {
                TrustedAuthorities = [X509Certificate2.CreateFromPem(authority.Pem)],
                ClientCertificate = agents,
                ServerName = TestAuthority.AgentName,
            },
        }));
        answer.Message.ShouldContain("the server rejected", Case.Insensitive, "it is heard; there is no such volume");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Refused_certificates_are_all_counted_and_a_bounded_number_is_logged()
    {
        Stopwatch running = Stopwatch.StartNew();
        const int Refused = 60;
        using TestAuthority foreign = new("foreign-ca");
        using X509Certificate2 stranger = foreign.Issue(TestAuthority.AgentName);
        SslStreamCertificateContext context = SslStreamCertificateContext.Create(stranger, additionalCertificates: null, offline: true);
        for (int i = 0; i < Refused; i++)
        {
            using Socket grpc = await ConnectAsync(grpcPort);
            await using SslStream tls = new(new NetworkStream(grpc), leaveInnerStreamOpen: false, (_, _, _, _) => true);
            await Should.ThrowAsync<Exception>(async () =>
            {
                await tls.AuthenticateAsClientAsync(
                    new SslClientAuthenticationOptions { TargetHost = "a", ClientCertificateContext = context });
                await tls.ReadExactlyAsync(new byte[1]);
            });
            await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(new NbdClientOptions
            {
                Endpoint = NbdEndpoint.Tcp("127.0.0.1", PortOf(agent.ReplicationAddress), "v@1", useTls: true),
                Tls = new()
                {
                    TrustedAuthorities = [X509Certificate2.CreateFromPem(authority.Pem)],
                    ClientCertificate = stranger,
                    ServerName = TestAuthority.AgentName,
                },
            }));
        }

        await Eventually.TrueAsync(
            async () => await agent.ScrapeAsync() is var metrics && new[] { "grpc", "replication" }.All(
                where =>
                    metrics.Contains($$"""colo_tls_refused_total{node="a",where="{{where}}"} {{Refused}}""", StringComparison.Ordinal)),
            "each is counted");
        agent.Log.Split('\n').Count(line => line.Contains("foreign-ca", StringComparison.Ordinal))
            .ShouldBeInRange(1, 3 * PeerLogLimit.LinesPerMinute * (int)Math.Ceiling(running.Elapsed.TotalMinutes));
    }

    [Fact, Trait("Run", "rare")]
    public async Task Headers_that_come_a_byte_at_a_time_are_cut_and_others_scrape_meanwhile()
    {
        Socket slow = await ConnectAsync(PortOf(agent.MetricsAddress));
        byte[] words = Encoding.ASCII.GetBytes("GET /metrics HTTP/1.1\r\nHost: a\r\nX-Long: ");
        int sent = 0;
        await Eventually.TrueAsync(
            async () =>
            {
                (await agent.ScrapeAsync()).ShouldNotBeEmpty();
                try
                {
                    slow.Send([sent < words.Length ? words[sent] : (byte)'x']);
                    sent++;
                    return IsClosed(slow);
                }
                catch (SocketException)
                {
                    return true;
                }
            },
            "it is cut");
    }

    [Fact]
    public async Task A_connection_that_sends_nothing_is_closed()
    {
        Socket silent = await ConnectAsync(PortOf(agent.MetricsAddress));

        await Eventually.TrueAsync(() => IsClosed(silent), "it is closed");
    }

    [Fact]
    public async Task An_oversized_request_is_refused()
    {
        RpcException refused = await Should.ThrowAsync<RpcException>(
            async () => await agent.Client.StatusAsync(new StatusRequest { Uid = new string('x', ListenerLimits.MaxMessageBytes) }));
        refused.StatusCode.ShouldBe(StatusCode.ResourceExhausted);
        (await agent.Client.StatusAsync(new StatusRequest())).Node.Node.ShouldBe("a");
    }

    public async ValueTask DisposeAsync()
    {
        held.ForEach(h => h.Socket.Dispose());
        await agent.DisposeAsync();
        authority.Dispose();
        directory.Dispose();
    }

    private static int PortOf(string address) => int.Parse(address[(address.LastIndexOf(':') + 1)..], CultureInfo.InvariantCulture);

    private Task<Socket> ConnectAsync(int port) => ConnectAsync(port, Stranger);

    private async Task<Socket> ConnectAsync(int port, IPAddress from)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        held.Add((socket, port));
        socket.Bind(new IPEndPoint(from, 0));
        try
        {
            await socket.ConnectAsync(new IPEndPoint(IPAddress.Loopback, port));
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ConnectionReset)
        {
            // The agent closed the connection before the connect call returned.
        }

        return socket;
    }

    private int Open(int port) => held.Count(h => h.Port == port && !IsClosed(h.Socket));

    /// <summary>Reads first, because a greeting may precede the close.</summary>
    private static bool IsClosed(Socket socket)
    {
        try
        {
            byte[] bytes = new byte[256];
            if (!socket.Connected)
            {
                return true;
            }

            while (socket.Poll(0, SelectMode.SelectRead))
            {
                if (socket.Receive(bytes) == 0)
                {
                    return true;
                }
            }

            return false;
        }
        catch (SocketException)
        {
            return true;
        }
    }
}
