using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s;
using k8s.Models;

namespace Colo.Operator.VmAccess;

/// <summary>
/// Keeps the API server and this operator trusting each other. Each operator process creates its own certificate, and adds it to the
/// APIService's caBundle. So no key is stored, and the chart's TLS mode does not matter.
/// </summary>
internal sealed partial class ApiRegistration(IKubernetes api, TimeProvider time, ILogger<ApiRegistration> log) : BackgroundService
{
    /// <summary>Twice the chart's maximum of replicas. An operator whose certificate was dropped adds it again.</summary>
    private const int MaxCertificates = 18;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(15);
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(2);
    private static readonly ObjectKey ProxySettings = new("kube-system", "extension-apiserver-authentication");

    private readonly ResourceClient<V1ConfigMap> configMaps = new(api, new("", "v1", "configmaps"), time);
    private readonly ResourceClient<V1APIService> apiServices = new(api, new("apiregistration.k8s.io", "v1", "apiservices"), time);
    private string? proxyVersion;

    public FrontProxy Proxy { get; private set; } = new(settings: null);

    /// <summary>Null until the APIService has been read.</summary>
    public X509Certificate2? Certificate { get; private set; }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        for (string? fault = null; ; await Task.Delay(fault is null ? Interval : RetryPause, time, stoppingToken))
        {
            try
            {
                await ReadProxyAsync(stoppingToken);
                await PublishCertificateAsync(stoppingToken);
                fault = null;
            }
            catch (Exception e) when (e is IOException or JsonException or CryptographicException)
            {
                if (e.Message != fault && e is not ApiException { Kind: ApiErrorKind.Conflict })
                {
                    NotRegistered(log, e.Message);
                }

                fault = e.Message;
            }
        }
    }

    private async Task ReadProxyAsync(CancellationToken token)
    {
        Resource<V1ConfigMap>? settings = await configMaps.FindAsync(ProxySettings, token);
        if (settings?.ResourceVersion != proxyVersion)
        {
            (Proxy, proxyVersion) = (new(settings?.Value.Data), settings?.ResourceVersion);
        }
    }

    private async Task PublishCertificateAsync(CancellationToken token)
    {
        Resource<V1APIService> seen = await apiServices.GetAsync(new("", VmAccessApi.ApiServiceName), token);
        Apiregistrationv1ServiceReference service = seen.Value.Spec.Service ?? throw new IOException("the APIService names no Service");
        Certificate ??= CreateCertificate($"{service.Name}.{service.NamespaceProperty}.svc");
        string own = Certificate.ExportCertificatePem();
        string[] bundle = [.. PemBlocks(Encoding.ASCII.GetString(seen.Value.Spec.CaBundle ?? []))];
        if (!bundle.Contains(own, StringComparer.Ordinal))
        {
            byte[] next = Encoding.ASCII.GetBytes(string.Join('\n', bundle.Append(own).TakeLast(MaxCertificates)));
            JsonObject spec = new() { ["caBundle"] = Convert.ToBase64String(next) };
            await apiServices.PatchIfUnchangedAsync(seen, new() { ["spec"] = spec }, subresource: null, token);
        }
    }

    private X509Certificate2 CreateCertificate(string dnsName)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new($"CN=colo-operator-{Guid.NewGuid():N}", key, HashAlgorithmName.SHA256);
        SubjectAlternativeNameBuilder names = new();
        names.AddDnsName(dnsName);
        request.CertificateExtensions.Add(names.Build());

        // The key ends with the process, so the certificate needs no renewal.
        return request.CreateSelfSigned(time.GetUtcNow().AddDays(-1), time.GetUtcNow().AddYears(10));
    }

    private static IEnumerable<string> PemBlocks(string text)
    {
        while (PemEncoding.TryFind(text, out PemFields block))
        {
            yield return text[block.Location];
            text = text[block.Location.End..];
        }
    }

    [LoggerMessage(2460, LogLevel.Warning, "The registration of the API for VM access cannot be updated: {Reason}")]
    private static partial void NotRegistered(ILogger log, string reason);
}
