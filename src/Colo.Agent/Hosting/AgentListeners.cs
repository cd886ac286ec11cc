using System.Net;
using System.Net.Sockets;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;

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

                // The locks on the disks protect the socket against a second running agent.
                kestrel.ListenAnew(address.Tcp ?? (EndPoint)new UnixDomainSocketEndPoint(address.UnixPath!), listen =>
                {
                    listen.Protocols = HttpProtocols.Http2;
                    ReplaceableConnections? handshakes = null;
                    if (options.Tls.IsEnabled && address.Tcp is not null)
                    {
                        handshakes = new(ListenerLimits.Handshakes);
                        handshakes.Limit(listen, connection => refusals.Close(listen, connection));
                        listen.UseMutualTls(certificates, (peer, shown, fault) => peers.Refused(
                            PeerNames.Grpc, peer?.ToString() ?? "unknown",
                            shown is null ? "it presents no certificate" : $"{shown.Subject} is {fault}"));
                    }

                    listen.LimitConnections(handshakes, refusals, peers);

                    // Its port is known once it is bound.
                    addresses.OfferGrpc(address.UnixPath is null
                        ? () => AdvertisedAddress.Of(options.GrpcAdvertise, listen.IPEndPoint!, options.AdvertiseIp)
                        : address.ToString,
                        isTcp: address.Tcp is not null);
                });
            }

            // Idle connections must not lock out the kubelet, which would restart the agent.
            kestrel.Listen(ListenAddress.Parse(options.MetricsListen).Widen(options.PodIps).Tcp!, listen =>
            {
                listen.Protocols = HttpProtocols.Http1;
                new ReplaceableConnections(ListenerLimits.MetricsConnections).Limit(listen, peer => refusals.Close(listen, peer));
            });
        });
    }
}
