using System.Security.Cryptography.X509Certificates;

namespace Colo.Testing.Kube;

/// <summary>An HTTP client that trusts one CA and presents one certificate.</summary>
public static class TrustingHttp
{
    /// <summary>A starting server may accept a connection and never answer.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(15);

    public static HttpClient Create(X509Certificate2 authority, PemPair client)
    {
        SocketsHttpHandler handler = new();
        handler.SslOptions.CertificateChainPolicy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
            CustomTrustStore = { authority },
        };
        handler.SslOptions.ClientCertificates = [X509Certificate2.CreateFromPem(client.Certificate, client.Key)];
        return new HttpClient(handler) { Timeout = RequestTimeout };
    }
}
