using System.Net;
using System.Security.Cryptography;
using Colo.Testing.Kube;

namespace Colo.Stacked.Cluster;

/// <summary>The keys that the API servers share, and the administrator's client.</summary>
internal sealed class Credentials
{
    private readonly KubeCertificates certificates = new();
    private readonly PemPair admin;
    private readonly string tokenKey;

    public Credentials()
    {
        admin = certificates.IssueClient("admin", "system:masters");
        Admin = TrustingHttp.Create(certificates.Authority, admin);
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        tokenKey = key.ExportECPrivateKeyPem();
    }

    public HttpClient Admin { get; }

    /// <returns>The API server's flags that name the files.</returns>
    public IReadOnlyList<string> WriteServerFiles(string folder, IPAddress address)
    {
        PemPair server = certificates.IssueServer("kube-apiserver", [address, KubeProxy.ServiceAddress]);
        return
        [
            Flag("client-ca-file", certificates.AuthorityPem),
            Flag("tls-cert-file", server.Certificate),
            Flag("tls-private-key-file", server.Key),
            Flag("service-account-signing-key-file", tokenKey),
            Flag("service-account-key-file", tokenKey),
        ];

        string Flag(string name, string content)
        {
            File.WriteAllText(Path.Combine(folder, name), content);
            return $"--{name}={Path.Combine(folder, name)}";
        }
    }

    public async Task<Kubectl> KubectlAsync(Uri server)
    {
        string path = Path.Combine(Sandbox.Directory, "admin.kubeconfig");
        await KubeconfigFile.WithCertificateAsync(path, server, certificates.AuthorityPem, admin);
        return new(path, Path.Combine(Sandbox.Directory, "kubectl"));
    }

    public Task WritePodKubeconfigAsync(string path, string token) =>
        KubeconfigFile.WithTokenAsync(path, new Uri($"https://{KubeProxy.ServiceAddress}"), certificates.AuthorityPem, token);
}
