using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Colo.Testing.Tls;

/// <summary>A certificate that names a URL for its unknown issuer, and the listener behind that URL.</summary>
public sealed class DownloadBait : IDisposable
{
    private readonly TcpListener listener = new(IPAddress.Loopback, 0);

    public DownloadBait()
    {
        listener.Start();
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new("CN=bait", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509AuthorityInformationAccessExtension(null, [$"http://{listener.LocalEndpoint}/ca"]));
        DateTimeOffset now = DateTimeOffset.UtcNow;
        using X509Certificate2 issued =
            request.Create(new("CN=unknown"), X509SignatureGenerator.CreateForECDsa(key), now.AddDays(-1), now.AddDays(1), [1]);
        Certificate = issued.CopyWithPrivateKey(key);
    }

    public X509Certificate2 Certificate { get; }

    public bool WasRequested => listener.Pending();

    public void Dispose()
    {
        listener.Dispose();
        Certificate.Dispose();
    }
}
