using Colo.Agent.Cluster;
using Colo.Agent.Hosting;
using Colo.Agent.Options;
using Colo.Agent.Service;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Replication;
using Microsoft.Extensions.Logging;

namespace Colo.Agent.Volumes;

public sealed class AgentEnvironment(
    AgentOptions options,
    NbdListeners listeners,
    ReplicationExports replication,
    ConsumerGates consumers,
    CertificateFiles certificates,
    PeerNames peers,
    RecordStores records,
    BoundAddresses addresses,
    BufferMemory memory,
    ILoggerFactory logs,
    TimeProvider time) : IReplicaEnvironment
{
    /// <summary>Bounds the requests to a secondary that the peer timeout does not cover, such as the flushes of a resync.</summary>
    private static readonly TimeSpan SlowestRequest = TimeSpan.FromSeconds(30);

    /// <summary>The limit for requests to a secondary: enough for a guest with 16 QEMU connections, plus a resync.</summary>
    private const int MaxInFlight = 320;

    public string NodeName => options.NodeName;

    public ReplicaLimits Limits { get; } = new()
    {
        PeerTimeout = options.Limits.PeerTimeout,
        TakeoverTimeout = options.Limits.TakeoverTimeout,
        RetryInterval = options.Limits.RetryInterval,
        DrainTimeout = options.Limits.ShutdownTimeout,
    };

    public TimeProvider Time => time;

    public ILoggerFactory Logs => logs;

    public IReplicationExports Replication => replication;

    public string ReplicationAddress => addresses.Replication;

    public IReplicaFiles FilesOf(string pool, string uid) => new ReplicaFiles(options, memory, pool, uid);

    public IVolumeRecordStore RecordsOf(ReplicaSpec spec) => records.Of(spec);

    public string GuestTcpUri(string uid) => $"{listeners.GuestScheme}://{addresses.Guest}/{uid}";

    public async Task<ISecondaryConnection> ConnectAsync(PeerSpec peer, string uid, long term, CancellationToken token) =>
        await NbdReplicationLink.ConnectAsync(
            peer,
            uid,
            term,
            export => ClientOptions(peer, export),
            peer.QmpAddress.Length > 0 ? new QmpSecondary(peer.QmpAddress, Limits.PeerTimeout) : null,
            token);

    public void TlsFailed(PeerSpec peer, string reason) => peers.Refused(PeerNames.Outgoing, peer.ReplicationAddress, reason);

    public async Task<IGuestExport> ServeAsync(ReplicaSpec spec, IBlockDevice disk)
    {
        NbdExport export = new(spec.Uid, disk) { Description = "the secondary VM's view" };
        return new GuestExport(export, await ServeUnixAsync(spec, new NbdExportTable(export)), time);
    }

    public async Task<IGuestExport> ServePrimaryAsync(ServedPrimary primary)
    {
        ConsumerGate gate = new(primary, NodeName, time);
        NbdServer server = await ServeUnixAsync(primary.Spec, gate);
        consumers.Add(gate);
        if (primary.Spec.GuestTcp)
        {
            listeners.Guests.Add(gate, GuestExports.VolumeOf(primary.Spec));
        }

        return new GuestExport(gate.Guests, server, time, Withdraw) { Consumers = gate };

        void Withdraw()
        {
            consumers.Remove(gate);
            listeners.Guests.Remove(gate.Guests);
        }
    }

    private Task<NbdServer> ServeUnixAsync(ReplicaSpec spec, INbdExportProvider exports) =>
        listeners.ServeUnixAsync(ReplicaFiles.SocketOf(options, spec.Uid, spec.Role), exports, CancellationToken.None);

    internal NbdClientOptions ClientOptions(PeerSpec peer, string export)
    {
        bool tls = certificates.IsEnabled;
        return new()
        {
            Endpoint = NbdReplicationLink.EndpointOf(peer, export, tls),
            Tls = tls
                ? new()
                {
                    TrustedAuthorities = certificates.Current.Authorities,
                    ClientCertificate = certificates.Current.Leaf,
                    Intermediates = certificates.Current.Intermediates,
                    ServerRefusal = server => peers.RefusalOfSecondary(server, peer.Node),
                }
                : null,
            MaxInFlight = MaxInFlight,
            RequestTimeout = Limits.PeerTimeout + SlowestRequest,
            PeerSilence = NbdListeners.PeerSilence(options),
            RequestCheckpoint = true,
            TimeProvider = time,
            Logger = logs.CreateLogger<NbdClientDevice>(),
        };
    }
}
