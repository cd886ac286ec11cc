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

    /// <summary>
    /// A larger object is unreadable. Omitted members do not count. The default admits any Secret or ConfigMap, so lower it for a kind that
    /// tenants write.
    /// </summary>
    public int MaxObjectBytes { get; init; } = 2 << 20;

    /// <summary>The memory that one tenant's objects may take in one cache or list. Its further objects are unknown.</summary>
    public long MaxTenantBytes { get; init; } = MemoryBudget.HeapBytes / 16;

    /// <summary>The memory for the caches of this kind. Give a kind its own if a failover depends on it.</summary>
    public MemoryBudget Budget { get; init; } = MemoryBudget.OfCaches;

    /// <summary>Such an object gets room before the others of its tenant. No tenant must be able to write what this reads.</summary>
    public Predicate<T> IsInUse { get; init; } = _ => false;

    /// <summary>Each object counts at least this much, which limits their number. Include what a reconciler keeps for it.</summary>
    public int MinObjectBytes { get; init; } = 4 << 10;

    /// <summary>Members of the first two levels that are never read, such as <c>spec</c> or <c>metadata.labels</c>.</summary>
    public IReadOnlyList<string> Omitted { get; init; } = [];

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

    internal ObjectScanner NewScanner() => new(MaxObjectBytes, Omitted);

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
    /// <summary>The parts of the metadata that a user can inflate, for <see cref="ResourceType{T}.Omitted"/>.</summary>
    public static IReadOnlyList<string> UserMetadata { get; } =
        ["metadata.labels", "metadata.annotations", "metadata.finalizers", "metadata.ownerReferences"];

    public static ResourceType<V1Node> Nodes { get; } = Core<V1Node>("nodes", "Node");

    public static ResourceType<V1Pod> Pods { get; } = Core<V1Pod>("pods", "Pod");

    public static ResourceType<Corev1Event> Events { get; } = Core<Corev1Event>("events", "Event");

    public static ResourceType<V1Lease> Leases { get; } = new("coordination.k8s.io", "v1", "leases") { Kind = "Lease" };

    public static ResourceType<V1CertificateSigningRequest> CertificateSigningRequests { get; } =
        new("certificates.k8s.io", "v1", "certificatesigningrequests") { Kind = "CertificateSigningRequest" };

    private static ResourceType<T> Core<T>(string plural, string kind) => new(string.Empty, "v1", plural) { Kind = kind };
}
