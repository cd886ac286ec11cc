using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;

namespace Colo.Hosting;

public static class HttpListeners
{
    /// <summary>Removes the unix socket that a killed process has left at the address.</summary>
    public static void ListenAnew(this KestrelServerOptions kestrel, EndPoint address, Action<ListenOptions> configure)
    {
        if (address is UnixDomainSocketEndPoint socket)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(socket.ToString())!);
            File.Delete(socket.ToString());
        }

        kestrel.Listen(address, configure);
    }

    /// <summary>Reads the certificates at each handshake, so that a renewal applies to the next connection.</summary>
    /// <param name="rejected">Gets the peer's address, its certificate if it has shown one, and what is wrong with that.</param>
    public static void UseMutualTls(
        this ListenOptions listen, CertificateFiles certificates, Action<EndPoint?, X509Certificate2?, string> rejected) =>
        listen.UseHttps(new TlsHandshakeCallbackOptions
        {
            // A slower peer is hostile or dead.
            HandshakeTimeout = TimeSpan.FromSeconds(10),
            OnConnection = context =>
            {
                (CertificateSet set, EndPoint? address) = (certificates.Current, context.Connection.RemoteEndPoint);
                return new(new SslServerAuthenticationOptions
                {
                    ServerCertificateContext = set.Context,
                    ClientCertificateRequired = true,
                    CertificateChainPolicy = CertificateSet.OfflinePolicy(),
                    RemoteCertificateValidationCallback = (_, peer, chain, _) =>
                    {
                        string? fault = peer is X509Certificate2 shown ? set.Distrust(shown, chain?.ChainPolicy.ExtraStore) : "missing";
                        if (fault is not null)
                        {
                            rejected(address, peer as X509Certificate2, fault);
                        }

                        return fault is null;
                    },
                });
            },
        });
}
