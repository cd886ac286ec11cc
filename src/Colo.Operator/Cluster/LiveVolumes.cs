using System.Text.Json;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Cluster;

internal sealed record LiveVolume(ObjectKey Key, string DataUid, bool HasRecord, IReadOnlyList<string> Finalizers);

/// <param name="Namespaces">The namespaces that were read. Null: all.</param>
internal sealed record LiveVolumeList(
    IReadOnlyList<LiveVolume> Volumes, IReadOnlyList<UnknownObjects> Unknown, IReadOnlyList<string>? Namespaces)
{
    private readonly ILookup<string, LiveVolume> byUid = Volumes.ToLookup(v => v.DataUid, StringComparer.Ordinal);
    private readonly UnreadableObject[] unreadable = [.. Unknown.SelectMany(unknown => unknown.Named)];

    /// <summary>Null if the copy is an orphan.</summary>
    public string? WhyNoOrphan(PoolCopy copy) =>
        byUid[copy.Uid].FirstOrDefault() is { } owner ? $"it belongs to the volume {owner.Key}"
        : Namespaces?.Contains(copy.Namespace, StringComparer.Ordinal) == false ? "the operator may not list the volumes of its namespace"
        : MayBelongToUnknown(copy) ? "it may belong to a volume that the operator cannot read"
        : null;

    /// <summary>True if a volume has the finalizer, or is unknown.</summary>
    public bool MayHave(string finalizer) =>
        unreadable.Length > 0 || Volumes.Any(v => v.Finalizers.Contains(finalizer, StringComparer.Ordinal));

    /// <summary>A volume that has adopted a copy has the copy's name, but another UID. A damaged copy may have lost its name.</summary>
    private bool MayBelongToUnknown(PoolCopy copy) => copy.Name.Length == 0
        ? unreadable.Length > 0
        : Unknown.Any(unknown => unknown.MayInclude(new(copy.Namespace, copy.Name))) || unreadable.Any(v => v.Metadata.Uid == copy.Uid);
}

/// <summary>Reads from the API server. The cache may lag, and it lacks unreadable volumes and those outside --watch-namespaces.</summary>
internal sealed class LiveVolumes(IKubernetes api, OperatorOptions options, TimeProvider time)
{
    /// <summary>It keeps only the identity and the finalizers. So one namespace has room for more volumes than the whole cache.</summary>
    private static readonly ResourceType<Volume> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ReplicatedVolume.Plural, JsonSerializerOptions.Web)
        {
            MaxObjectBytes = ResourceVolumes.Type.MaxObjectBytes,
            MinObjectBytes = 1 << 10,
            Omitted =
            [
                "spec", "metadata.labels", "metadata.annotations", "metadata.ownerReferences",
                .. FieldsOf<ReplicatedVolumeStatus>().Except(FieldsOf<Identity>(), StringComparer.Ordinal),
            ],
        };

    private sealed record Volume(Identity? Status);

    private sealed record Identity(string? AdoptedUid, long? RecordRevision);

    public async Task<LiveVolumeList> ListAsync(CancellationToken token)
    {
        try
        {
            return Join([await ListInAsync(null, token)], null);
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Forbidden && options.WatchNamespaces.Count > 0)
        {
            return Join(await Task.WhenAll(options.WatchNamespaces.Select(ns => ListInAsync(ns, token))), options.WatchNamespaces);
        }
    }

    /// <summary>The names of the driver's PersistentVolumes, by the volume that they name. An unreadable one names its namesake.</summary>
    public async Task<ILookup<ObjectKey, string>> PersistentVolumesAsync(CancellationToken token)
    {
        ResourceList<V1PersistentVolume> all =
            await new ResourceClient<V1PersistentVolume>(api, StorageResources.PersistentVolumes, time).ListAsync(new(), token);
        return all.Items.Select(p => (Volume: p.Value.VolumeName(), p.Key.Name))
            .Concat(all.Unreadable.Select(p => (Volume: (string?)p.Key.Name, p.Key.Name)))
            .Where(p => p.Volume is not null)
            .ToLookup(p => new ObjectKey(options.Namespace, p.Volume!), p => p.Name);
    }

    private Task<ResourceList<Volume>> ListInAsync(string? inNamespace, CancellationToken token) =>
        new ResourceClient<Volume>(api, Type, time).SelectAsync(new() { Namespace = inNamespace }, _ => true, token);

    private static IEnumerable<string> FieldsOf<TStatus>() =>
        typeof(TStatus).GetProperties().Select(property => $"status.{JsonNamingPolicy.CamelCase.ConvertName(property.Name)}");

    private static LiveVolumeList Join(ResourceList<Volume>[] lists, IReadOnlyList<string>? namespaces) => new(
        [
            .. lists.SelectMany(list => list.Items).Select(v => new LiveVolume(
                v.Key, v.Value.Status?.AdoptedUid ?? v.Uid, v.Value.Status?.RecordRevision is not null, [.. v.Metadata.Finalizers ?? []])),
        ],
        [.. lists.Select(list => list.Unknown)],
        namespaces);
}
