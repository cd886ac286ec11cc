using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>An object at one resource version, without managedFields. All readers of a cache share it, so do not modify it.</summary>
public sealed class Resource<T>(V1ObjectMeta metadata, T value)
{
    public V1ObjectMeta Metadata { get; } = metadata;

    public T Value { get; } = value;

    public ObjectKey Key { get; } = ObjectKey.Of(metadata);

    public string Uid => Metadata.Uid ?? string.Empty;

    public string ResourceVersion => Metadata.ResourceVersion ?? string.Empty;

    public bool IsBeingDeleted => Metadata.DeletionTimestamp is not null;
}

public sealed record ResourceList<T>(IReadOnlyList<Resource<T>> Items, string ResourceVersion, UnknownObjects Unknown)
{
    public IReadOnlyList<UnreadableObject> Unreadable => Unknown.Named;
}
