using System.Net;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Hosting;
using Colo.Linux;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>One listener for replication and fronts, an optional one for guests over TCP, and a unix socket for each disk.</summary>
public sealed class NbdListeners(
    AgentOptions options,
    CertificateFiles certificates,
    PeerNames peers,
    ReplicationExports replication,
    ConsumerGates consumers,
    FillablePrimaries fillable,
    SnapshotExports snapshots,
    BoundAddresses bound,
    ILogger<NbdServer> log) : IAsyncDisposable
{
    /// <summary>TCP keepalive works in whole seconds.</summary>
    private static readonly TimeSpan ShortestSilence = TimeSpan.FromSeconds(2);

    /// <summary>QEMU opens up to 16 connections per disk. Twice that lets a guest reconnect while its old ones still count.</summary>
    private const int ConnectionsPerGuest = 32;

    /// <summary>A guest's network may be down this long without an I/O error. A new guest does not have to wait for this.</summary>
    private static readonly TimeSpan GuestSilence = TimeSpan.FromMinutes(2);

    /// <summary>A primary uses one. Lost connections count until they time out.</summary>
    private const int ConnectionsPerTarget = 16;

    /// <summary>Both sides close a replication connection if the other machine is silent for this long.</summary>
    internal static TimeSpan PeerSilence(AgentOptions options) =>
        options.Limits.PeerTimeout > ShortestSilence ? options.Limits.PeerTimeout : ShortestSilence;

    /// <summary>
    /// A connection takes one thread, or two while its client reads slowly. Some platforms limit a pod to 4,096 threads, and a process that
    /// exceeds that dies. The agent cannot read the limit, because it belongs to the pod and not to the container.
    /// </summary>
    private const int MostConnections = 1000;

    private readonly ConnectionLimit connections = new(MostConnections);
    private readonly HandshakeLimit handshakes = new();

    /// <summary>For unix sockets only, so that too many connections to a port do not keep a guest from its socket.</summary>
    private readonly HandshakeLimit localHandshakes = new();
    private NbdServer? replicationServer;
    private NbdServer? guestServer;

    public string GuestScheme => options.GuestTlsRequired ? "nbds" : "nbd";

    private IEnumerable<NbdServer> Servers => new[] { guestServer, replicationServer }.OfType<NbdServer>();

    public async Task StartAsync(INbdExportProvider guests, Func<string, Replica?> findReplica, CancellationToken token)
    {
        ListenAddress address = ListenAddress.Parse(options.ReplicationListen).Widen(options.PodIps);
        replicationServer = new(
            new NbdServerOptions
            {
                Listeners = [address.UnixPath is { } path ? new NbdListener.Unix(path) : new NbdListener.Tcp(address.Tcp!)],
                Tls = certificates.IsEnabled ? Mutual(PeerNames.Replication) : null,
                MaxConnectionsPerExport = ConnectionsPerTarget,

                // The secondary reports the lost connection. So the control plane can distinguish a dead primary from a slow one.
                PeerSilence = PeerSilence(options),
                Handshakes = handshakes,
                Connections = connections,
            },
            consumers.Beside(fillable.Beside(snapshots.Beside(replication, findReplica, peers.RefusalOfReader))),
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
                    Listeners = [new NbdListener.Tcp(ListenAddress.Parse(options.GuestListen).Widen(options.PodIps).Tcp!)],
                    Tls = options.GuestTlsRequired ? Mutual(PeerNames.Guest) : null,
                    MaxConnectionsPerExport = ConnectionsPerGuest,
                    PeerSilence = GuestSilence,
                    Handshakes = handshakes,
                    Connections = connections,
                },
                guests,
                log);
            await guestServer.StartAsync(token);
            bound.Guest = AdvertisedAddress.Of("", (IPEndPoint)guestServer.Endpoints[0], options.AdvertiseIp);
        }
    }

    /// <summary>Serves one disk on its own unix socket. The caller owns the server.</summary>
    public async Task<NbdServer> ServeUnixAsync(string socketPath, INbdExportProvider exports, CancellationToken token)
    {
        NbdServer server = new(
            new NbdServerOptions
            {
                Listeners = [GuestSocket(socketPath)],
                IdentifyProcess = PeerProcess.IdOf,
                MaxConnectionsPerExport = ConnectionsPerGuest,
                Handshakes = localHandshakes,
                Connections = connections,
            },
            exports,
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

    public async Task StopAsync(TimeSpan drain)
    {
        foreach (NbdServer server in Servers)
        {
            await server.StopAsync(drain);
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (NbdServer server in Servers)
        {
            await server.DisposeAsync();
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
