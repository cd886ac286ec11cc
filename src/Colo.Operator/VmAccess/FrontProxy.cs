using System.Security.Cryptography.X509Certificates;
using System.Text.Json;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Operator.VmAccess;

/// <summary>Recognizes the API server's proxy, and reads the user from its headers.</summary>
internal sealed class FrontProxy
{
    private const string ClientAuthentication = "1.3.6.1.5.5.7.3.2";
    private const string CommonName = "2.5.4.3";

    private readonly X509Certificate2Collection authorities = [];
    private readonly string[] allowedNames;
    private readonly string[] userHeaders;
    private readonly string[] uidHeaders;
    private readonly string[] groupHeaders;
    private readonly string[] extraPrefixes;

    /// <param name="settings">The data of the ConfigMap kube-system/extension-apiserver-authentication.</param>
    public FrontProxy(IDictionary<string, string>? settings)
    {
        authorities.ImportFromPem(Text("client-ca-file"));
        allowedNames = List("allowed-names");
        userHeaders = List("username-headers");
        uidHeaders = List("uid-headers");
        groupHeaders = List("group-headers");
        extraPrefixes = List("extra-headers-prefix");

        string Text(string key) => settings?.TryGetValue("requestheader-" + key, out string? text) == true ? text : "";

        string[] List(string key) => Text(key) is [_, ..] json ? JsonSerializer.Deserialize<string[]>(json) ?? [] : [];
    }

    public bool Accepts(X509Certificate2 presented, X509Certificate2Collection? sentAlong)
    {
        using X509Chain chain = new() { ChainPolicy = CertificateSet.OfflinePolicy() };
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(authorities);
        chain.ChainPolicy.ExtraStore.AddRange(authorities);
        chain.ChainPolicy.ExtraStore.AddRange(sentAlong ?? []);
        chain.ChainPolicy.ApplicationPolicy.Add(new(ClientAuthentication));

        // Kubernetes also takes an intermediate CA as the anchor, and .NET takes only roots. So look for the anchor in the chain.
        chain.ChainPolicy.VerificationFlags = X509VerificationFlags.AllowUnknownCertificateAuthority;
        return chain.Build(presented) && chain.ChainElements.Any(link => IsAuthority(link.Certificate)) && HasAllowedName(presented);
    }

    /// <summary>Call this only for a connection whose certificate was accepted.</summary>
    public V1SubjectAccessReviewSpec? UserOf(IHeaderDictionary headers)
    {
        Dictionary<string, IList<string>> extra = new(StringComparer.Ordinal);
        foreach (string prefix in extraPrefixes)
        {
            foreach (string header in headers.Keys.Where(key => key.StartsWith(prefix, StringComparison.OrdinalIgnoreCase)))
            {
                extra[Uri.UnescapeDataString(header[prefix.Length..].ToLowerInvariant())] = Values([header]);
            }
        }

        return Values(userHeaders) is [var user, ..]
            ? new() { User = user, Uid = Values(uidHeaders).FirstOrDefault(), Groups = Values(groupHeaders), Extra = extra }
            : null;

        string[] Values(string[] names) => [.. names.SelectMany(name => headers[name].OfType<string>()).Where(value => value.Length > 0)];
    }

    private bool IsAuthority(X509Certificate2 certificate) =>
        authorities.Any(authority => authority.RawDataMemory.Span.SequenceEqual(certificate.RawDataMemory.Span));

    private bool HasAllowedName(X509Certificate2 certificate) => allowedNames.Length == 0 || allowedNames.Contains(
        certificate.SubjectName.EnumerateRelativeDistinguishedNames()
            .FirstOrDefault(part => !part.HasMultipleElements && part.GetSingleElementType().Value == CommonName)?.GetSingleElementValue(),
        StringComparer.Ordinal);
}
