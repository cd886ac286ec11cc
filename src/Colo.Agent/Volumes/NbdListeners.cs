using System.Net;
using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Agent.Service;
using Colo.Hosting;
using Colo.Linux;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>
/// The node's NBD listeners: one for replication, one (where configured) for guests over TCP, and one unix socket for each disk that is
/// served. Owns the servers, not the exports: whoever gave an export closes it.
/// </summary>
public sealed class NbdListeners(
    AgentOptions options,
    CertificateFiles certificates,
    PeerNames peers,
    ReplicationExports replication,
    BoundAddresses bound,
    ILogger<NbdServer> log) : IAsyncDisposable
{
    /// <summary>What the kernel can tell in whole seconds.</summary>
    private static readonly TimeSpan ShortestSilence = TimeSpan.FromSeconds(2);

    /// <summary>QEMU opens up to 16 connections a disk. Twice as many: a guest that reconnects after a cut of the network is not kept out by its own former
    /// connections.</summary>
    private const int ConnectionsPerGuest = 32;

    /// <summary>
    /// A guest's network may fail for that long without an I/O error in the guest. A guest whose machine is gone then gives up its connections.
    /// Its successor does not wait for that.
    /// </summary>
    private static readonly TimeSpan GuestSilence = TimeSpan.FromMinutes(2);

    /// <summary>A primary has one; those that it lost, and nobody has seen dead yet, count too.</summary>
    private const int ConnectionsPerTarget = 16;

    /// <summary>After this time without a sign of life of the other machine, a replication connection is lost. Both sides have the same limit.</summary>
    internal static TimeSpan PeerSilence(AgentOptions options) =>
        options.Limits.PeerTimeout > ShortestSilence ? options.Limits.PeerTimeout : ShortestSilence;

    /// <summary>Each takes one thread, and a second one while its client reads slowly. Some platforms give a pod 4,096 threads, and a process that needs one more
    /// ends. It cannot see that limit, because it is the pod's and not its container's.</summary>
    private const int MostConnections = 1000;

    private readonly ConnectionLimit connections = new(MostConnections);
    private readonly HandshakeLimit handshakes = new();

    /// <summary>For unix sockets only, so that too many connections to a port do not keep a guest from its socket.</summary>
    private readonly HandshakeLimit localHandshakes = new();
    private NbdServer? replicationServer;
    private NbdServer? guestServer;

    /// <summary>What is served to guests over TCP, and to whom.</summary>
    public GuestExports Guests { get; } = new(peers);

    /// <summary>Of a guest's URI over TCP.</summary>
    public string GuestScheme => options.GuestTlsRequired ? "nbds" : "nbd";

    public async Task StartAsync(CancellationToken token)
    {
        ListenAddress address = ListenAddress.Parse(options.ReplicationListen);
        replicationServer = new(
            new NbdServerOptions
            {
                Listeners = [address.UnixPath is { } path ? new NbdListener.Unix(path) : new NbdListener.Tcp(address.Tcp!)],
                Tls = certificates.IsEnabled ? Mutual(PeerNames.Replication) : null,
                MaxConnectionsPerExport = ConnectionsPerTarget,

                // What tells a dead primary from a slow control path: a secondary that has lost its connection says so.
                PeerSilence = PeerSilence(options),
                Handshakes = handshakes,
                Connections = connections,
            },
            replication,
            log);
        await replicationServer.StartAsync(token);
        bound.Replication = address.UnixPath is null
            ? AdvertisedAddress.Of(options.ReplicationAdvertise, (IPEndPoint)replicationServer.Endpoints[0], options.AdvertiseIp)
            : address.ToString();
        if (options.GuestListen.Length > 0)
        {
            guestServer = new(
                new NbdServerOptions
                {
                    Listeners = [new NbdListener.Tcp(ListenAddress.Parse(options.GuestListen).Tcp!)],
                    Tls = options.GuestTlsRequired ? Mutual(PeerNames.Guest) : null,
                    MaxConnectionsPerExport = ConnectionsPerGuest,
                    PeerSilence = GuestSilence,
                    Handshakes = handshakes,
                    Connections = connections,
                },
                Guests,
                log);
            await guestServer.StartAsync(token);
            bound.Guest = AdvertisedAddress.Of("", (IPEndPoint)guestServer.Endpoints[0], options.AdvertiseIp);
        }
    }

    /// <summary>Serves one disk on a unix socket of its own; the socket's path is what a guest keeps over restarts.</summary>
    public async Task<NbdServer> ServeUnixAsync(string socketPath, NbdExport export, CancellationToken token)
    {
        NbdServer server = new(
            new NbdServerOptions
            {
                Listeners = [GuestSocket(socketPath)],
                MaxConnectionsPerExport = ConnectionsPerGuest,
                Handshakes = localHandshakes,
                Connections = connections,
            },
            new NbdExportTable(export),
            log);
        try
        {
            await server.StartAsync(token);
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    /// <summary>Takes no new primaries and guests over TCP; those connected are drained.</summary>
    public async Task StopAsync(TimeSpan drain)
    {
        foreach (NbdServer? server in new[] { guestServer, replicationServer })
        {
            if (server is not null)
            {
                await server.StopAsync(drain);
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (NbdServer? server in new[] { guestServer, replicationServer })
        {
            if (server is not null)
            {
                await server.DisposeAsync();
            }
        }
    }

    private NbdListener.Unix GuestSocket(string path)
    {
        NbdListener.Unix socket = new(path, GuestSockets.ParseMode(options.GuestSocketMode)!.Value);
        return GuestSockets.ParseGroup(options.GuestSocketGroup) is { } group
            ? socket with { Bound = bound => FileGroup.Change(bound, group) }
            : socket;
    }

    private NbdServerTls Mutual(string where) => new()
    {
        Mode = NbdTlsMode.Required,
        Certificate = () => certificates.Current.Leaf,
        Intermediates = () => certificates.Current.Intermediates,
        ClientAuthorities = () => certificates.Current.Authorities,
        Refused = (peer, reason) => peers.Refused(where, peer.Address, reason),
    };
}
