using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;

namespace Colo.Control.Tests.Api;

public sealed class CertificateSetTests
{
    [Fact]
    public void A_key_of_another_certificate_is_rejected_like_any_invalid_file()
    {
        using ECDsa former = ECDsa.Create(ECCurve.NamedCurves.nistP256), renewed = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 certificate = new CertificateRequest("CN=node", former, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UnixEpoch, DateTimeOffset.UnixEpoch.AddDays(1));
        string pem = certificate.ExportCertificatePem();

        Should.Throw<CryptographicException>(() => CertificateSet.Parse(pem, renewed.ExportPkcs8PrivateKeyPem(), pem))
            .Message.ShouldContain("does not belong to the certificate");
    }
}
