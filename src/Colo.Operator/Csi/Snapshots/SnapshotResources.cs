using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Kubernetes;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>The kinds of Kubernetes' snapshot API. Their CRDs may be missing.</summary>
internal static class SnapshotResources
{
    public const string Group = "snapshot.storage.k8s.io";

    private const string GroupOfGroups = "groupsnapshot.storage.k8s.io";

    public static ResourceType<StandardSnapshot> Snapshots { get; } =
        OfTenants(new(Group, "v1", "volumesnapshots", JsonSerializerOptions.Web) { Kind = "VolumeSnapshot" });

    public static ResourceType<Content> Contents { get; } =
        new(Group, "v1", "volumesnapshotcontents", JsonSerializerOptions.Web) { Kind = "VolumeSnapshotContent" };

    public static ResourceType<SnapshotClass> Classes { get; } =
        new(Group, "v1", "volumesnapshotclasses", JsonSerializerOptions.Web) { Kind = "VolumeSnapshotClass" };

    /// <summary>The preferred one comes first. v1beta1 has another status.</summary>
    public static IReadOnlyList<string> GroupVersions { get; } = ["v1", "v1beta2"];

    public static ResourceType<StandardSnapshot> GroupSnapshots(string version) =>
        OfTenants(new(GroupOfGroups, version, "volumegroupsnapshots", JsonSerializerOptions.Web) { Kind = "VolumeGroupSnapshot" });

    public static ResourceType<Content> GroupContents(string version) =>
        new(GroupOfGroups, version, "volumegroupsnapshotcontents", JsonSerializerOptions.Web) { Kind = "VolumeGroupSnapshotContent" };

    public static ResourceType<SnapshotClass> GroupClasses(string version) =>
        new(GroupOfGroups, version, "volumegroupsnapshotclasses", JsonSerializerOptions.Web) { Kind = "VolumeGroupSnapshotClass" };

    /// <summary>Kubernetes allows 256 KiB of annotations.</summary>
    private static ResourceType<StandardSnapshot> OfTenants(ResourceType<StandardSnapshot> type) =>
        type with { MaxObjectBytes = 512 << 10, Omitted = ["metadata.labels", "metadata.finalizers", "metadata.ownerReferences"] };
}

/// <summary>The part of a VolumeSnapshot or VolumeGroupSnapshot that the operator reads.</summary>
internal sealed record StandardSnapshot(StandardSnapshotSpec? Spec, StandardSnapshotStatus? Status);

internal sealed record StandardSnapshotSpec(StandardSnapshotSource? Source);

internal sealed record StandardSnapshotSource(string? PersistentVolumeClaimName, JsonElement? Selector);

internal sealed record StandardSnapshotStatus(
    string? BoundVolumeSnapshotContentName, bool? ReadyToUse, StandardError? Error, string? CreationTime = null);

internal sealed record StandardError(string? Message);

internal sealed record SnapshotClass(IReadOnlyDictionary<string, string>? Parameters, string? Driver = null);

/// <summary>A VolumeSnapshotContent or a VolumeGroupSnapshotContent.</summary>
internal sealed record Content(ContentSpec Spec, JsonElement? Status)
{
    public bool IsReady => Field("readyToUse") is { } ready && (bool)ready;

    public string? SnapshotHandle => (string?)Field("snapshotHandle");

    public string? GroupHandle => (string?)Field("volumeGroupSnapshotHandle");

    public string? Error => (string?)Field("error")?["message"];

    /// <summary>Returns a field of the status.</summary>
    public JsonNode? Field(string name) =>
        Status is { ValueKind: JsonValueKind.Object } status && status.TryGetProperty(name, out JsonElement value)
            ? JsonSerializer.SerializeToNode(value)
            : null;
}

internal sealed record ContentSpec(string Driver, string DeletionPolicy, ContentSource Source)
{
    public ContentOwner? VolumeSnapshotRef { get; init; }

    public ContentOwner? VolumeGroupSnapshotRef { get; init; }

    public string? VolumeSnapshotClassName { get; init; }

    public string? VolumeGroupSnapshotClassName { get; init; }

    public string? SourceVolumeMode { get; init; }

    public ContentOwner? Owner => VolumeSnapshotRef ?? VolumeGroupSnapshotRef;

    public string OwnerUid => Owner?.Uid ?? "";

    public string? ClassName => VolumeSnapshotClassName ?? VolumeGroupSnapshotClassName;

    public bool IsPreProvisioned => Source.SnapshotHandle is not null || Source.GroupSnapshotHandles is not null;
}

internal sealed record ContentOwner(string? Namespace, string? Name, string? Uid);

internal sealed record ContentSource(
    string? VolumeHandle, string? SnapshotHandle, IReadOnlyList<string>? VolumeHandles, GroupHandles? GroupSnapshotHandles);

internal sealed record GroupHandles(string VolumeGroupSnapshotHandle, IReadOnlyList<string> VolumeSnapshotHandles);
