using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Colo.Nbd.Server.Handshake;

internal static class TlsUpgrade
{
    private const string ClientAuthentication = "1.3.6.1.5.5.7.3.2";

    public static TlsServerStream Authenticate(Stream transport, NbdServerTls tls, out X509Certificate2? certificate)
    {
        X509Certificate2Collection? authorities = tls.ClientAuthorities?.Invoke();
        string? refusal = null;
        SslServerAuthenticationOptions options = new()
        {
            ServerCertificateContext = SslStreamCertificateContext.Create(tls.Certificate(), tls.Intermediates?.Invoke(), offline: true),
            ClientCertificateRequired = authorities is not null,
            EnabledSslProtocols = SslProtocols.Tls12 | SslProtocols.Tls13,
            AllowRenegotiation = false,
            CertificateChainPolicy = OfflinePolicy(),
            RemoteCertificateValidationCallback = (_, presented, sent, _) =>
                authorities is null || (refusal = ValidateClient(presented, authorities, sent?.ChainPolicy.ExtraStore)) is null,
        };
        TlsServerStream stream = new(transport);
        try
        {
            stream.Tls.AuthenticateAsServer(options);
        }
        catch (Exception e) when (e is AuthenticationException or IOException or InvalidOperationException)
        {
            stream.Dispose();
            throw new HandshakeException($"TLS failed: {refusal ?? e.Message}", e);
        }

        certificate = authorities is null ? null : (X509Certificate2?)stream.Tls.RemoteCertificate;
        return stream;
    }

    /// <summary>Without it, SslStream downloads from any URL in the client's certificate before it calls the callback.</summary>
    private static X509ChainPolicy OfflinePolicy() => new()
    {
        TrustMode = X509ChainTrustMode.CustomRootTrust,
        RevocationMode = X509RevocationMode.NoCheck,
        DisableCertificateDownloads = true,
    };

    private static string? ValidateClient(
        X509Certificate? presented, X509Certificate2Collection authorities, X509Certificate2Collection? intermediates)
    {
        if (presented is not X509Certificate2 certificate)
        {
            return "the client sent no certificate";
        }

        using X509Chain chain = new() { ChainPolicy = OfflinePolicy() };
        chain.ChainPolicy.CustomTrustStore.AddRange(authorities);
        chain.ChainPolicy.ExtraStore.AddRange(intermediates ?? []);
        chain.ChainPolicy.ApplicationPolicy.Add(new Oid(ClientAuthentication));
        return chain.Build(certificate)
            ? null
            : $"{certificate.Subject}, issued by {certificate.Issuer}: "
                + string.Join(", ", chain.ChainStatus.Select(status => status.StatusInformation.Trim()));
    }
}
