using System.Globalization;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Nbd.Client;

namespace Colo.Backup.Sources;

/// <summary>Connects to the exports of agents.</summary>
internal sealed class AgentConnections(TlsOptions tls, CertificateFiles certificates)
{
    private const string Unix = "unix:";

    private static readonly TimeSpan RequestTimeout = TimeSpan.FromMinutes(2), PeerSilence = TimeSpan.FromSeconds(15);

    public Task<NbdClientDevice> ConnectAsync(SnapshotLocation location, string export, CancellationToken token)
    {
        string address = location.Address;
        int colon = address.LastIndexOf(':');
        NbdEndpoint endpoint = address.StartsWith(Unix, StringComparison.Ordinal)
            ? NbdEndpoint.Unix(address[Unix.Length..], export, tls.IsEnabled)
            : NbdEndpoint.Tcp(
                address[..colon].Trim('[', ']'), int.Parse(address[(colon + 1)..], CultureInfo.InvariantCulture), export, tls.IsEnabled);
        return NbdClient.ConnectAsync(
            new NbdClientOptions
            {
                Endpoint = endpoint with { HasSecretName = true },
                Tls = !tls.IsEnabled ? null : new()
                {
                    TrustedAuthorities = certificates.Current.Authorities,
                    ClientCertificate = certificates.Current.Leaf,
                    Intermediates = certificates.Current.Intermediates,
                    ServerRefusal = server => CertificateNames.Refusal(server, tls.AgentNames, location.Node, tls.NodeNamesRequired),
                },
                RequestTimeout = RequestTimeout,
                PeerSilence = PeerSilence,
                BusyPoll = TimeSpan.Zero,
            },
            token);
    }
}
