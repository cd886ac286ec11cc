using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Colo.Testing.Tls;

/// <summary>A test CA. It writes tls.crt, tls.key and ca.crt like a mounted Secret.</summary>
public sealed class TestAuthority : IDisposable
{
    public const string AgentName = "colo-agent";
    public const string OperatorName = "colo-operator";
    public const string GuestName = "colo-guest";

    private const string ServerAuthentication = "1.3.6.1.5.5.7.3.1";
    private const string ClientAuthentication = "1.3.6.1.5.5.7.3.2";

    private static readonly DateTimeOffset Begin = DateTimeOffset.UtcNow.AddDays(-30);

    private readonly X509Certificate2 authority;

    public TestAuthority(string name)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new($"CN={name}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign, true));
        authority = request.CreateSelfSigned(Begin, DateTimeOffset.UtcNow.AddDays(30));
    }

    public string Pem => authority.ExportCertificatePem();

    public string KeyPem => authority.GetECDsaPrivateKey()!.ExportECPrivateKeyPem();

    /// <param name="dnsName">The DNS name and the common name.</param>
    /// <param name="expired">Issue an expired certificate.</param>
    /// <param name="more">One more DNS name.</param>
    /// <param name="commonNameOnly">Omit the DNS name.</param>
    /// <param name="serverOnly">Do not allow client authentication.</param>
    public X509Certificate2 Issue(
        string dnsName, bool expired = false, string? more = null, bool commonNameOnly = false, bool serverOnly = false)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new($"CN={dnsName}", key, HashAlgorithmName.SHA256);
        SubjectAlternativeNameBuilder names = new();
        foreach (string name in new[] { dnsName, more }.OfType<string>())
        {
            names.AddDnsName(name);
        }

        if (!commonNameOnly)
        {
            request.CertificateExtensions.Add(names.Build());
        }

        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension(
            serverOnly ? [new(ServerAuthentication)] : [new(ServerAuthentication), new(ClientAuthentication)], critical: false));
        byte[] serial = RandomNumberGenerator.GetBytes(12);
        serial[0] = 1;
        DateTimeOffset end = expired ? DateTimeOffset.UtcNow.AddDays(-1) : DateTimeOffset.UtcNow.AddDays(10);
        using X509Certificate2 certificate = request.Create(authority, Begin, end, serial);
        return certificate.CopyWithPrivateKey(key);
    }

    /// <summary>Writes the directory as the kubelet does: the files are links through ..data, which is what changes.</summary>
    public async Task MountAsync(string directory, string dnsName, bool expired = false)
    {
        using X509Certificate2 certificate = Issue(dnsName, expired);
        string content = $"..{Guid.NewGuid():N}";
        string there = Directory.CreateDirectory(Path.Combine(directory, content)).FullName;
        await File.WriteAllTextAsync(Path.Combine(there, "tls.crt"), certificate.ExportCertificatePem());
        await File.WriteAllTextAsync(Path.Combine(there, "tls.key"), certificate.GetECDsaPrivateKey()!.ExportECPrivateKeyPem());
        await File.WriteAllTextAsync(Path.Combine(there, "ca.crt"), Pem);
        string link = Path.Combine(directory, "..data.new");
        File.CreateSymbolicLink(link, content);

        // .NET would follow the link to its directory, but rename(2) does not.
        (await Tool.RunAsync("mv", "-T", link, Path.Combine(directory, "..data"))).EnsureSuccess();
        foreach (string name in new[] { "tls.crt", "tls.key", "ca.crt" })
        {
            if (!File.Exists(Path.Combine(directory, name)))
            {
                File.CreateSymbolicLink(Path.Combine(directory, name), Path.Combine("..data", name));
            }
        }
    }

    public void Dispose() => authority.Dispose();
}
