using System.Text.Json;
using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>
/// The API path of <typeparamref name="T"/>. <paramref name="Group"/> is empty for the core group. <paramref name="Json"/> defaults to
/// the options of the Kubernetes client.
/// </summary>
public sealed record ResourceType<T>(string Group, string Version, string Plural, JsonSerializerOptions? Json = null)
{
    /// <summary>The singular name that Events and owner references use, e.g. ReplicatedVolume.</summary>
    public string? Kind { get; init; }

    /// <summary>An informer reports larger objects as unreadable, because they could fill the memory.</summary>
    public int MaxObjectBytes { get; init; } = int.MaxValue;

    public string ApiVersion => Group.Length == 0 ? Version : $"{Group}/{Version}";

    internal JsonSerializerOptions JsonOptions => Json ?? ObjectJson.Options;

    public V1ObjectReference ReferenceTo(Resource<T> resource) => new()
    {
        ApiVersion = ApiVersion,
        Kind = Kind ?? throw new InvalidOperationException($"the resource type {Plural} has no Kind"),
        Name = resource.Metadata.Name,
        NamespaceProperty = resource.Metadata.NamespaceProperty,
        Uid = resource.Metadata.Uid,
        ResourceVersion = resource.Metadata.ResourceVersion,
    };

    internal string CollectionPath(string? inNamespace)
    {
        string root = Group.Length == 0 ? $"api/{Version}" : $"apis/{Group}/{Version}";
        return string.IsNullOrEmpty(inNamespace) ? $"{root}/{Plural}" : $"{root}/namespaces/{Uri.EscapeDataString(inNamespace)}/{Plural}";
    }

    internal string ObjectPath(ObjectKey key, string? subresource = null)
    {
        ArgumentException.ThrowIfNullOrEmpty(key.Name);
        string path = $"{CollectionPath(key.Namespace)}/{Uri.EscapeDataString(key.Name)}";
        return subresource is null ? path : $"{path}/{subresource}";
    }
}

public static class ResourceTypes
{
    public static ResourceType<V1Node> Nodes { get; } = Core<V1Node>("nodes", "Node");

    public static ResourceType<V1Pod> Pods { get; } = Core<V1Pod>("pods", "Pod");

    public static ResourceType<Corev1Event> Events { get; } = Core<Corev1Event>("events", "Event");

    public static ResourceType<V1Lease> Leases { get; } = new("coordination.k8s.io", "v1", "leases") { Kind = "Lease" };

    public static ResourceType<V1CertificateSigningRequest> CertificateSigningRequests { get; } =
        new("certificates.k8s.io", "v1", "certificatesigningrequests") { Kind = "CertificateSigningRequest" };

    private static ResourceType<T> Core<T>(string plural, string kind) => new(string.Empty, "v1", plural) { Kind = kind };
}
