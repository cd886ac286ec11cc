namespace Colo.Kubernetes;

/// <summary>A bookmark has only a version.</summary>
internal readonly record struct WatchEvent<T>(string ResourceVersion, ParsedObject<T>? Applied = null, ObjectKey? Deleted = null);
