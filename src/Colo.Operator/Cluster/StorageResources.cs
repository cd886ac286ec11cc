using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

internal static class StorageResources
{
    /// <summary>A claim has about 1 KiB. Tenants write claims, and the operator caches all of them.</summary>
    private const int MaxClaimBytes = 64 << 10;

    public static ResourceType<Claim> Claims { get; } = new("", "v1", "persistentvolumeclaims", JsonSerializerOptions.Web)
    {
        Kind = "PersistentVolumeClaim",
        MaxObjectBytes = MaxClaimBytes,
    };

    /// <summary>Reads even a claim whose labels or annotations are too large for <see cref="Claims"/>.</summary>
    public static ResourceType<Claim> BareClaims { get; } = Claims with { Omitted = ResourceTypes.UserMetadata };

    public static ResourceType<V1PersistentVolume> PersistentVolumes { get; } =
        new("", "v1", "persistentvolumes") { Kind = "PersistentVolume" };

    public static ResourceType<V1StorageClass> Classes { get; } = new("storage.k8s.io", "v1", "storageclasses") { Kind = "StorageClass" };

    public static ResourceType<V1CSIStorageCapacity> Capacities { get; } =
        new("storage.k8s.io", "v1", "csistoragecapacities") { Kind = "CSIStorageCapacity" };

    public static ResourceType<ImageSource> ImageSources { get; } =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, "imagesources", JsonSerializerOptions.Web)
        {
            Kind = "ImageSource",
            MaxObjectBytes = 64 << 10,
            Omitted = ResourceTypes.UserMetadata,
        };

    public static ResourceType<JsonObject> StorageProfiles { get; } = new("cdi.kubevirt.io", "v1beta1", "storageprofiles");

    public static string? Annotation(this V1ObjectMeta metadata, string name) => metadata.Annotations.Find(name);

    /// <summary>The object in its own namespace that the claim still has to copy, or null.</summary>
    public static ClaimSource? PendingSource(this Resource<Claim> claim) =>
        claim is { IsBeingDeleted: false, Value.Spec: { VolumeName: "", Source: { } source } }
        && (string.IsNullOrEmpty(source.Namespace) || source.Namespace == claim.Key.Namespace) ? source : null;

    public static bool IsPendingCloneOf(this Resource<Claim> claim, ObjectKey source) =>
        claim.PendingSource() is { ApiGroup: null or "", Kind: "PersistentVolumeClaim" } named
        && new ObjectKey(claim.Key.Namespace, named.Name) == source;

    /// <summary>The name of the ReplicatedVolume. Null if the PersistentVolume belongs to another driver.</summary>
    public static string? VolumeName(this V1PersistentVolume persistent) =>
        persistent.Spec.Csi is { Driver: CsiDriver.Name } csi ? csi.VolumeHandle : null;

    /// <summary>Null for a block volume.</summary>
    public static string? Filesystem(this V1PersistentVolume persistent) =>
        persistent.Spec.VolumeMode == "Block" ? null : FilesystemOrDefault(persistent.Spec.Csi.FsType);

    /// <param name="claim">It counts only if the PersistentVolume is bound to it.</param>
    public static SnapshotOrigin Origin(this V1PersistentVolume persistent, Resource<Claim>? claim)
    {
        Resource<Claim>? bound = claim?.Uid == persistent.Spec.ClaimRef?.Uid ? claim : null;
        return new(
            persistent.Spec.VolumeMode, persistent.Filesystem(), persistent.Spec.StorageClassName,
            string.Join(',', bound?.Value.Spec.AccessModes.Distinct(StringComparer.Ordinal) ?? persistent.Spec.AccessModes),
            SnapshotOrigin.FormatLabels(bound?.Metadata.Labels));
    }

    public static string FilesystemOrDefault(string? type) => string.IsNullOrEmpty(type) ? VolumeCapabilities.Ext4 : type;

    /// <summary>True if its claim is gone and its reclaim policy says that the data must go too.</summary>
    public static bool IsDueForDeletion(this V1PersistentVolume persistent) =>
        persistent is { Status.Phase: "Released", Spec: { PersistentVolumeReclaimPolicy: "Delete", ClaimRef.Uid.Length: > 0 } };

    public static bool WaitsForFirstConsumer(this V1StorageClass storageClass) => storageClass.VolumeBindingMode == "WaitForFirstConsumer";

    public static IDictionary<string, string> ParametersOrEmpty(this V1StorageClass storageClass) =>
        storageClass.Parameters ?? new Dictionary<string, string>(StringComparer.Ordinal);
}

/// <summary>
/// The part of a PersistentVolumeClaim that the operator reads. Quantities stay text, because the client library would compute all
/// digits of one such as 1e999999999.
/// </summary>
internal sealed record Claim(ClaimSpec Spec, ClaimStatus? Status = null)
{
    public long RequestedBytes => Spec.Resources.Requests?.ToBytes() ?? 0;

    /// <summary>The claim is bound and requests more than it has.</summary>
    public bool WantsToGrow => Status is { Phase: "Bound", Capacity: { } capacity } && RequestedBytes > capacity.ToBytes();
}

internal sealed record ClaimStatus(
    string? Phase, ClaimQuantity? Capacity, ClaimQuantity? AllocatedResources, IReadOnlyList<JsonElement>? Conditions);

internal sealed record ClaimSpec
{
    public IReadOnlyList<string> AccessModes { get; init; } = [];

    public string VolumeMode { get; init; } = "Filesystem";

    public string VolumeName { get; init; } = "";

    public string StorageClassName { get; init; } = "";

    public string VolumeAttributesClassName { get; init; } = "";

    public ClaimResources Resources { get; init; } = new(Requests: null);

    public JsonElement? Selector { get; init; }

    public ClaimSource? DataSource { get; init; }

    public ClaimSource? DataSourceRef { get; init; }

    public ClaimSource? Source => DataSourceRef ?? DataSource;
}

internal sealed record ClaimSource(string? ApiGroup, string Kind, string Name, string? Namespace);

/// <summary>An image that claims name in dataSourceRef. Its spec has the fields url, nbd and checksum of a volume's source.</summary>
internal sealed record ImageSource(SourceSpec? Spec);

internal sealed record ClaimResources(ClaimQuantity? Requests);

internal sealed record ClaimQuantity(string? Storage)
{
    /// <summary>Rounds up. A quantity that does not fit gives the largest number.</summary>
    public long ToBytes()
    {
        if (ByteQuantity.TryParse(Storage ?? "0", out ByteQuantity quantity))
        {
            return quantity.Bytes;
        }

        // The API server keeps an exponent, and it stores 1.2Gi as 1288490188800m.
        string number = Storage!.Replace("m", "e-3", StringComparison.Ordinal)
            .Replace("u", "e-6", StringComparison.Ordinal)
            .Replace("n", "e-9", StringComparison.Ordinal);
        return double.TryParse(number, CultureInfo.InvariantCulture, out double bytes)
            ? long.CreateSaturating(Math.Ceiling(bytes))
            : long.MaxValue;
    }
}
