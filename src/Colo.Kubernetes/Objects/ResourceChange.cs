namespace Colo.Kubernetes;

/// <summary>Old is null for a creation, and New for a deletion. Intermediate states may be skipped.</summary>
public readonly record struct ResourceChange<T>(Resource<T>? Old, Resource<T>? New)
{
    public ObjectKey Key => (New ?? Old)!.Key;
}

/// <summary>
/// An object that cannot be parsed, or has no room. In the first case, the cache keeps its last readable version. In the second, it reports
/// a deletion.
/// </summary>
public readonly record struct UnreadableObject(k8s.Models.V1ObjectMeta Metadata, string Reason)
{
    public ObjectKey Key => ObjectKey.Of(Metadata);

    /// <summary>The tenant that has no room for it. Null if it cannot be parsed.</summary>
    public string? Tenant { get; init; }
}
