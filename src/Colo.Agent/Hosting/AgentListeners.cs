using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;

namespace Colo.Agent.Hosting;

/// <summary>
/// The HTTP listeners. gRPC uses HTTP/2, with mutual TLS over TCP if configured. A unix socket is protected by its directory. The metrics
/// port speaks only HTTP/1.1, which gRPC rejects, so it cannot be used to control volumes.
/// </summary>
public static class AgentListeners
{
    public static void AddAgentListeners(this WebApplicationBuilder builder, AgentOptions options)
    {
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            ListenerLimits.Apply(kestrel.Limits);
            ListenerRefusals refusals = kestrel.ApplicationServices.GetRequiredService<ListenerRefusals>();
            CertificateFiles certificates = kestrel.ApplicationServices.GetRequiredService<CertificateFiles>();
            PeerNames peers = kestrel.ApplicationServices.GetRequiredService<PeerNames>();
            BoundAddresses addresses = kestrel.ApplicationServices.GetRequiredService<BoundAddresses>();
            foreach (string text in options.GrpcListen.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
            {
                ListenAddress address = ListenAddress.Parse(text).Widen(options.PodIps);
                Listen(kestrel, address, listen =>
                {
                    listen.Protocols = HttpProtocols.Http2;
                    if (options.Tls.IsEnabled && address.Tcp is not null)
                    {
                        listen.ReplaceConnections(ListenerLimits.Handshakes, refusals);
                        listen.UseHttps(Mutual(certificates, peers));
                    }

                    listen.LimitConnections(ListenerLimits.GrpcConnections, refusals, peers);

                    // Its port is known once it is bound.
                    addresses.OfferGrpc(address.UnixPath is null
                        ? () => AdvertisedAddress.Of(options.GrpcAdvertise, listen.IPEndPoint!, options.AdvertiseIp)
                        : address.ToString,
                        isTcp: address.Tcp is not null);
                });
            }

            Listen(kestrel, ListenAddress.Parse(options.MetricsListen).Widen(options.PodIps), listen =>
            {
                listen.Protocols = HttpProtocols.Http1;
                listen.ReplaceConnections(ListenerLimits.MetricsConnections, refusals);
            });
        });
    }

    private static void Listen(KestrelServerOptions kestrel, ListenAddress address, Action<ListenOptions> configure)
    {
        if (address.UnixPath is { } path)
        {
            // Remove the socket of a killed agent. The locks on the disks protect against a second running agent.
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.Delete(path);
            kestrel.ListenUnixSocket(path, configure);
        }
        else
        {
            kestrel.Listen(address.Tcp!, configure);
        }
    }

    /// <summary>Reads the certificates at each handshake, so that a renewal applies to the next connection.</summary>
    private static TlsHandshakeCallbackOptions Mutual(CertificateFiles certificates, PeerNames peers) => new()
    {
        HandshakeTimeout = ListenerLimits.TlsHandshake,
        OnConnection = connection =>
        {
            CertificateSet set = certificates.Current;
            string address = connection.Connection.RemoteEndPoint?.ToString() ?? "unknown";
            return new(new SslServerAuthenticationOptions
            {
                ServerCertificateContext = set.Context,
                ClientCertificateRequired = true,
                CertificateChainPolicy = CertificateSet.OfflinePolicy(),
                RemoteCertificateValidationCallback = (_, peer, chain, _) =>
                {
                    string? distrust = peer is X509Certificate2 shown
                        ? set.Distrust(shown, chain?.ChainPolicy.ExtraStore) is { } fault ? $"{shown.Subject} is {fault}" : null
                        : "it presents no certificate";
                    if (distrust is not null)
                    {
                        peers.Refused(PeerNames.Grpc, address, distrust);
                    }

                    return distrust is null;
                },
            });
        },
    };
}
