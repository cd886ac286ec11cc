using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Colo.Contracts;

public sealed class CertificateSet
{
    private CertificateSet(X509Certificate2 leaf, X509Certificate2Collection intermediates, X509Certificate2Collection authorities)
    {
        (Leaf, Intermediates, Authorities) = (leaf, intermediates, authorities);
        Context = SslStreamCertificateContext.Create(leaf, intermediates, offline: true);
    }

    public X509Certificate2 Leaf { get; }

    public X509Certificate2Collection Intermediates { get; }

    public X509Certificate2Collection Authorities { get; }

    public SslStreamCertificateContext Context { get; }

    public DateTime NotAfter => Leaf.NotAfter.ToUniversalTime();

    public static CertificateSet Parse(string certificatePem, string keyPem, string authorityPem)
    {
        X509Certificate2Collection chain = [];
        chain.ImportFromPem(certificatePem);
        X509Certificate2Collection authorities = [];
        authorities.ImportFromPem(authorityPem);
        try
        {
            return authorities.Count > 0
                ? new(X509Certificate2.CreateFromPem(certificatePem, keyPem), [.. chain.Skip(1)], authorities)
                : throw new CryptographicException("the CA file contains no certificate");
        }
        catch (ArgumentException e)
        {
            // .NET throws this for an EC key of another certificate. An interrupted renewal leaves such a pair.
            throw new CryptographicException($"the key does not belong to the certificate: {e.Message}", e);
        }
    }

    /// <summary>
    /// Every TLS endpoint must set this. SslStream builds a chain before it calls the validation callback. By default it then downloads
    /// from any URL in the peer's certificate.
    /// </summary>
    public static X509ChainPolicy OfflinePolicy() => new()
    {
        TrustMode = X509ChainTrustMode.CustomRootTrust,
        RevocationMode = X509RevocationMode.NoCheck,
        DisableCertificateDownloads = true,
    };

    /// <summary>Returns why the certificate is not trusted, as words that follow "the certificate is". Null if it is trusted.</summary>
    /// <param name="sentAlong">Intermediates that the peer sent.</param>
    public string? Distrust(X509Certificate2 certificate, X509Certificate2Collection? sentAlong = null)
    {
        using X509Chain chain = new() { ChainPolicy = OfflinePolicy() };
        chain.ChainPolicy.CustomTrustStore.AddRange(Authorities);
        chain.ChainPolicy.ExtraStore.AddRange(sentAlong ?? Intermediates);
        if (chain.Build(certificate))
        {
            return null;
        }

        X509ChainStatusFlags flags = chain.ChainStatus.Aggregate(X509ChainStatusFlags.NoError, (all, s) => all | s.Status);
        return flags == X509ChainStatusFlags.NotTimeValid
            ? $"valid from {certificate.NotBefore.ToUniversalTime():u} to {certificate.NotAfter.ToUniversalTime():u}, not now"
            : $"not signed by a trusted CA, but by {certificate.Issuer} ({flags})";
    }
}
