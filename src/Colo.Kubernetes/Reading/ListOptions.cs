namespace Colo.Kubernetes;

public record ListOptions
{
    /// <summary>The API server holds a whole page in memory, and must send it within a minute. Each object may have 1.5 MiB.</summary>
    internal const int DefaultPageSize = 100;

    /// <summary>Null or empty: all namespaces.</summary>
    public string? Namespace { get; init; }

    public string? LabelSelector { get; init; }

    public string? FieldSelector { get; init; }

    /// <summary>
    /// Set it only if no tenant can write these objects. They may then take half of the heap, like objects without a namespace.
    /// </summary>
    public bool IsTrusted { get; init; }

    internal string TenantOf(ObjectKey key) => IsTrusted ? TenantShares.Nobody : key.Namespace;
}
