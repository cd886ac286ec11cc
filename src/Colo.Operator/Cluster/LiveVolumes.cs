using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Cluster;

internal sealed record LiveVolume(ObjectKey Key, string DataUid, bool HasRecord, IReadOnlyList<string> Finalizers);

/// <param name="Namespaces">The namespaces that were read. Null: all.</param>
internal sealed record LiveVolumeList(IReadOnlyList<LiveVolume> Volumes, IReadOnlyList<string>? Namespaces)
{
    private readonly ILookup<string, LiveVolume> byUid = Volumes.ToLookup(v => v.DataUid, StringComparer.Ordinal);

    /// <summary>Null if the copy is an orphan.</summary>
    public string? WhyNoOrphan(PoolCopy copy) =>
        byUid[copy.Uid].FirstOrDefault() is { } owner ? $"it belongs to the volume {owner.Key}"
        : Namespaces?.Contains(copy.Namespace, StringComparer.Ordinal) == false ? "the operator may not list the volumes of its namespace"
        : null;
}

/// <summary>Reads from the API server. The cache may lag, and it lacks unreadable volumes and those outside --watch-namespaces.</summary>
internal sealed class LiveVolumes(IKubernetes api, OperatorOptions options, TimeProvider time)
{
    private static readonly ResourceType<Volume> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolume.Plural, JsonSerializerOptions.Web);

    /// <summary>It has no spec, so an invalid spec cannot hide a volume.</summary>
    private sealed record Volume(Identity? Status);

    private sealed record Identity(string? AdoptedUid, long? RecordRevision);

    public async Task<LiveVolumeList> ListAsync(CancellationToken token)
    {
        try
        {
            return new(await ListInAsync(null, token), null);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Forbidden && options.WatchNamespaces.Count > 0)
        {
            LiveVolume[][] watched = await Task.WhenAll(options.WatchNamespaces.Select(ns => ListInAsync(ns, token)));
            return new([.. watched.SelectMany(volumes => volumes)], options.WatchNamespaces);
        }
    }

    /// <summary>The names of the driver's PersistentVolumes, by the volume that they name.</summary>
    public async Task<ILookup<ObjectKey, string>> PersistentVolumesAsync(CancellationToken token)
    {
        IReadOnlyList<Resource<V1PersistentVolume>> all = await ListWholeAsync(StorageResources.PersistentVolumes, null, token);
        return all.Where(p => p.Value.VolumeName() is not null)
            .ToLookup(p => new ObjectKey(options.Namespace, p.Value.VolumeName()!), p => p.Key.Name);
    }

    private async Task<LiveVolume[]> ListInAsync(string? inNamespace, CancellationToken token) =>
    [
        .. (await ListWholeAsync(Type, inNamespace, token)).Select(v => new LiveVolume(
            v.Key, v.Value.Status?.AdoptedUid ?? v.Uid, v.Value.Status?.RecordRevision is not null, [.. v.Metadata.Finalizers ?? []])),
    ];

    private async Task<IReadOnlyList<Resource<T>>> ListWholeAsync<T>(ResourceType<T> type, string? inNamespace, CancellationToken token)
    {
        ResourceList<T> list = await new ResourceClient<T>(api, type, time).ListAsync(new() { Namespace = inNamespace }, token);
        return list.Unreadable is [var first, ..]
            ? throw new ApiException(ApiErrorKind.Malformed, $"{first.Key} of {type.Plural} cannot be read: {first.Reason}")
            : list.Items;
    }
}
