using System.Net.Http.Headers;

namespace Colo.Testing.Kube;

/// <summary>A user to impersonate.</summary>
/// <param name="Extra">Extra attributes from the authenticator, such as the node of a pod's token.</param>
public sealed record KubeUser(string Name, string Group, IReadOnlyDictionary<string, string> Extra)
{
    /// <summary>A pod's service account, as the API server sees the token that the kubelet gives to the pod.</summary>
    /// <param name="node">Null: the token does not name it, as before Kubernetes 1.30.</param>
    public static KubeUser ServiceAccount(string namespaceName, string name, string? node) => new(
        $"system:serviceaccount:{namespaceName}:{name}",
        "system:serviceaccounts:" + namespaceName,
        node is null
            ? new Dictionary<string, string>() : new Dictionary<string, string> { ["authentication.kubernetes.io/node-name"] = node });

    public void Impersonate(HttpRequestHeaders headers)
    {
        headers.Add("Impersonate-User", Name);
        headers.Add("Impersonate-Group", Group);
        foreach ((string key, string value) in Extra)
        {
            headers.Add("Impersonate-Extra-" + Uri.EscapeDataString(key), value);
        }
    }
}
