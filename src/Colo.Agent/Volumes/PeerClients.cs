using System.Security.Cryptography.X509Certificates;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Client;
using Colo.Replication;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Agent.Volumes;

/// <summary>The settings with which this agent connects to the replication listener of another one.</summary>
public sealed class PeerClients(
    AgentOptions options, CertificateFiles certificates, PeerNames peers, ILoggerFactory logs, TimeProvider time)
{
    /// <summary>Bounds the requests to a secondary that the peer timeout does not cover, such as the flushes of a resync.</summary>
    private static readonly TimeSpan SlowestRequest = TimeSpan.FromSeconds(30);

    private static readonly TimeSpan SlowestSnapshotRead = TimeSpan.FromMinutes(5);

    /// <summary>The limit for requests to a secondary: enough for a guest with 16 QEMU connections, plus a resync.</summary>
    private const int MaxInFlight = 320;

    public void TlsFailed(PeerSpec peer, string reason) => peers.Refused(PeerNames.Outgoing, peer.ReplicationAddress, reason);

    /// <summary>It logs nothing, because its caller reports failures. A backup may need minutes to load its index or to retry.</summary>
    public NbdClientOptions OptionsFor(SnapshotLocation location)
    {
        PeerSpec peer = new(location.Node, location.Address, "", "");
        NbdClientOptions toPeer =
            peer.Node.Length == 0 ? OptionsFor(peer, location.Export, CertificateNames.RefusalOfBackup) : OptionsFor(peer, location.Export);
        return toPeer with { RequestCheckpoint = false, RequestTimeout = SlowestSnapshotRead, Logger = NullLogger.Instance };
    }

    public NbdClientOptions OptionsFor(PeerSpec peer, string export) =>
        OptionsFor(peer, export, server => peers.RefusalOfSecondary(server, peer.Node));

    private NbdClientOptions OptionsFor(PeerSpec peer, string export, Func<X509Certificate2, string?> refusal)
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
                    ServerRefusal = refusal,
                }
                : null,
            MaxInFlight = MaxInFlight,
            RequestTimeout = options.Limits.PeerTimeout + SlowestRequest,
            PeerSilence = NbdListeners.PeerSilence(options),
            RequestCheckpoint = true,
            TimeProvider = time,
            Logger = logs.CreateLogger<NbdClientDevice>(),
        };
    }
}
