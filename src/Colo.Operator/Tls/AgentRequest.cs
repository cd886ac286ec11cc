using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Operator.Tls;

/// <summary>
/// An agent's CertificateSigningRequest. The API server identifies the requesting pod, and the pod determines the node. The name in the
/// request must match that node.
/// </summary>
internal sealed class AgentRequest
{
    private const string PodName = "authentication.kubernetes.io/pod-name";
    private const string PodUid = "authentication.kubernetes.io/pod-uid";
    private const int MinRsaBits = 2048;

    private AgentRequest(string pod, string podUid, PublicKey key, string[] names) =>
        (Pod, requestedPodUid, Key, this.names) = (pod, podUid, key, names);

    private readonly string requestedPodUid;
    private readonly string[] names;

    public string Pod { get; }

    public PublicKey Key { get; }

    /// <summary>Returns the parsed request, or null and the reason.</summary>
    /// <param name="account">system:serviceaccount:NAMESPACE:NAME of the agents.</param>
    public static (AgentRequest? Request, string Refusal) Read(V1CertificateSigningRequestSpec spec, string account)
    {
        if (spec.Username != account)
        {
            return (null, $"it was requested by {spec.Username}. Certificates of agents are for {account}");
        }

        if (PodOf(spec) is not { } pod || Single(spec, PodUid) is not { } uid)
        {
            return (null, "the token is not bound to a pod, so its node is unknown");
        }

        if (spec.Usages is null || spec.Usages.Except(AgentCertificates.Usages, StringComparer.Ordinal).Any())
        {
            return (null, $"usages: {string.Join(", ", AgentCertificates.Usages)} and nothing else");
        }

        try
        {
            // Loading verifies the signature, which proves that the requester has the key.
            CertificateRequest request = CertificateRequest.LoadSigningRequestPem(
                Encoding.ASCII.GetString(spec.Request), HashAlgorithmName.SHA256,
                CertificateRequestLoadOptions.UnsafeLoadCertificateExtensions);
            string[] names =
            [
                .. request.CertificateExtensions.Where(e => e.Oid?.Value == "2.5.29.17")
                    .SelectMany(e => new X509SubjectAlternativeNameExtension(e.RawData).EnumerateDnsNames()),
            ];
            return RefusalOf(request.PublicKey) is { } refusal ? (null, refusal) : (new(pod, uid, request.PublicKey, names), "");
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            return (null, $"no certificate request (PKCS#10, PEM, SHA-256): {e.Message}");
        }
    }

    public string? RefusalFor(V1Pod? pod, string account)
    {
        if (pod is null || pod.Metadata.Uid != requestedPodUid)
        {
            return $"the requesting pod {Pod} is gone";
        }

        if (pod.Spec?.ServiceAccountName != account || string.IsNullOrEmpty(pod.Spec.NodeName))
        {
            return $"the pod {Pod} is not an agent on a node";
        }

        string needed = AgentCertificates.NameOf(pod.Spec.NodeName);
        return names is [var one] && string.Equals(one, needed, StringComparison.OrdinalIgnoreCase)
            ? null
            : $"the pod {Pod} may have a certificate for {needed}, "
                + $"not for {(names.Length == 0 ? "no DNS name" : string.Join(", ", names))}";
    }

    public static string? PodOf(V1CertificateSigningRequestSpec spec) => Single(spec, PodName);

    private static string? RefusalOf(PublicKey key)
    {
        using ECDsa? ec = key.GetECDsaPublicKey();
        using RSA? rsa = key.GetRSAPublicKey();
        return ec is not null || rsa?.KeySize >= MinRsaBits ? null : $"its key is neither ECDSA nor RSA of {MinRsaBits} bits or more";
    }

    private static string? Single(V1CertificateSigningRequestSpec spec, string key) =>
        spec.Extra is not null && spec.Extra.TryGetValue(key, out IList<string>? values) && values is [{ Length: > 0 } value]
            ? value
            : null;
}
