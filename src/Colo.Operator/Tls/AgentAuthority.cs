using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;

namespace Colo.Operator.Tls;

/// <summary>Signs agent certificates. It reads the CA files for each signature, which is rare.</summary>
internal sealed class AgentAuthority(string certificateFile, string keyFile, TimeProvider time)
{
    /// <summary>Agents renew after two thirds of this time, which tolerates an outage of weeks. A leaked key still expires.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(90);

    /// <summary>Tolerated clock skew between nodes.</summary>
    private static readonly TimeSpan Skew = TimeSpan.FromMinutes(5);

    private const int SerialBytes = 16;

    public string Sign(PublicKey key, string node)
    {
        using X509Certificate2 authority = X509Certificate2.CreateFromPemFile(certificateFile, keyFile);
        CertificateRequest request = new(new X500DistinguishedName($"CN={CertificateNames.Agent}"), key, HashAlgorithmName.SHA256);
        SubjectAlternativeNameBuilder names = new();
        names.AddDnsName(AgentCertificates.NameOf(node));

        // A guest over TCP verifies this name on every node. Agents ignore it, because the certificate also names a node.
        names.AddDnsName(CertificateNames.Agent);
        request.CertificateExtensions.Add(names.Build());
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(false, false, 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        request.CertificateExtensions.Add(
            new X509EnhancedKeyUsageExtension([new("1.3.6.1.5.5.7.3.1"), new("1.3.6.1.5.5.7.3.2")], critical: false));
        if (authority.Extensions.OfType<X509SubjectKeyIdentifierExtension>().Any())
        {
            request.CertificateExtensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(
                authority, includeKeyIdentifier: true, includeIssuerAndSerial: false));
        }

        DateTimeOffset now = time.GetUtcNow(), end = now + Lifetime, last = new(authority.NotAfter);
        if (last <= now)
        {
            throw new CryptographicException($"the authority of {certificateFile} was valid until {last.UtcDateTime:u}");
        }

        // The serial number must be positive and unique.
        byte[] serial = RandomNumberGenerator.GetBytes(SerialBytes);
        serial[0] = (byte)((serial[0] & 0x7f) | 1);
        using X509Certificate2 signed =
            request.Create(authority.SubjectName, GeneratorOf(authority), now - Skew, end < last ? end : last, serial);
        return signed.ExportCertificatePem() + "\n";
    }

    private static X509SignatureGenerator GeneratorOf(X509Certificate2 authority) =>
        authority.GetECDsaPrivateKey() is { } ec ? X509SignatureGenerator.CreateForECDsa(ec)
        : authority.GetRSAPrivateKey() is { } rsa ? X509SignatureGenerator.CreateForRSA(rsa, RSASignaturePadding.Pkcs1)
        : throw new CryptographicException("the authority's key is neither ECDSA nor RSA");
}
