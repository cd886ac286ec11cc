using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;

namespace Colo.Operator.Tls;

/// <summary>The CA that the agents trust. It reads the CA files for each signature, which is rare.</summary>
internal sealed class AgentAuthority(string certificateFile, string keyFile, TimeProvider time)
{
    /// <summary>Agents renew after two thirds of this time, which tolerates an outage of weeks. A leaked key still expires.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(90);

    private static readonly TimeSpan AuthorityLifetime = TimeSpan.FromDays(3650);

    /// <summary>Tolerated clock skew between nodes.</summary>
    private static readonly TimeSpan Skew = TimeSpan.FromMinutes(5);

    private const int SerialBytes = 16;

    /// <remarks>A guest over TCP verifies the second name on every node. Agents ignore it, because the first one names a node.</remarks>
    public string Sign(PublicKey key, string node) =>
        SignFor(key, CertificateNames.Agent, [AgentCertificates.NameOf(node), CertificateNames.Agent]);

    public string SignOperator(PublicKey key) => SignFor(key, CertificateNames.Operator, [CertificateNames.Operator]);

    public string SignBackup(PublicKey key) => SignFor(key, CertificateNames.Backup, [CertificateNames.Backup]);

    /// <summary>Keeps the key, the name and the extensions. Both versions of the CA therefore verify the same certificates.</summary>
    public static string Renew(X509Certificate2 authority, DateTimeOffset now)
    {
        CertificateRequest request = new(authority.SubjectName, authority.PublicKey, HashAlgorithmName.SHA256);
        foreach (X509Extension extension in authority.Extensions)
        {
            request.CertificateExtensions.Add(extension);
        }

        using X509Certificate2 renewed =
            request.Create(authority.SubjectName, GeneratorOf(authority), now - Skew, now + AuthorityLifetime, NewSerial());
        return renewed.ExportCertificatePem() + "\n";
    }

    public static (string Certificate, Secret Key) Create(DateTimeOffset now)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new("CN=colo-ca", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign, critical: true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        using X509Certificate2 created = request.CreateSelfSigned(now - Skew, now + AuthorityLifetime);
        return (created.ExportCertificatePem() + "\n", new Secret(key.ExportPkcs8PrivateKeyPem() + "\n"));
    }

    private string SignFor(PublicKey key, string subject, string[] dnsNames)
    {
        using X509Certificate2 authority = X509Certificate2.CreateFromPemFile(certificateFile, keyFile);
        CertificateRequest request = new(new X500DistinguishedName($"CN={subject}"), key, HashAlgorithmName.SHA256);
        SubjectAlternativeNameBuilder names = new();
        Array.ForEach(dnsNames, names.AddDnsName);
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

        using X509Certificate2 signed =
            request.Create(authority.SubjectName, GeneratorOf(authority), now - Skew, end < last ? end : last, NewSerial());
        return signed.ExportCertificatePem() + "\n";
    }

    /// <summary>A serial number must be positive and unique.</summary>
    private static byte[] NewSerial()
    {
        byte[] serial = RandomNumberGenerator.GetBytes(SerialBytes);
        serial[0] = (byte)((serial[0] & 0x7f) | 1);
        return serial;
    }

    private static X509SignatureGenerator GeneratorOf(X509Certificate2 authority) =>
        authority.GetECDsaPrivateKey() is { } ec ? X509SignatureGenerator.CreateForECDsa(ec)
        : authority.GetRSAPrivateKey() is { } rsa ? X509SignatureGenerator.CreateForRSA(rsa, RSASignaturePadding.Pkcs1)
        : throw new CryptographicException("the authority's key is neither ECDSA nor RSA");
}
