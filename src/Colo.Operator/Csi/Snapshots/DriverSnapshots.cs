using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>
/// Creates and deletes the ReplicatedVolumeSnapshots of the CSI driver, for both the CSI socket and the built-in snapshotter. Every method
/// can be repeated. A rejection is an <see cref="RpcException"/> with the code that CSI prescribes.
/// </summary>
internal sealed class DriverSnapshots(IKubernetes api, SnapshotWatch watch, DriverVolumes volumes, NamespaceLimit limit, TimeProvider time)
{
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims with { Omitted = ["metadata.annotations"] }, time);

    public string Namespace => volumes.Namespace;

    /// <summary>A handle can be any text, and it becomes part of a URL.</summary>
    public static bool IsName(string handle) => VolumeRules.Broken(new() { Snapshot = handle }) is null;

    public async Task<Resource<ReplicatedVolumeSnapshot>?> FindAsync(string name, CancellationToken token) =>
        IsName(name) ? await watch.Client.FindAsync(volumes.KeyOf(name), token) : null;

    public async Task<Resource<ReplicatedVolumeSnapshot>> GetAsync(string name, CancellationToken token) =>
        await FindAsync(name, token) ?? throw CsiError.Of(StatusCode.NotFound, $"The snapshot {volumes.KeyOf(name)} does not exist.");

    public async Task<IReadOnlyList<Resource<ReplicatedVolumeSnapshot>>> ListAsync(CancellationToken token) =>
        (await watch.Client.ListAsync(new() { Namespace = volumes.Namespace, IsTrusted = true }, token)).Items;

    /// <summary>Creates the snapshots that do not exist, unless one of the orders is impossible. It does not wait for them.</summary>
    /// <param name="labels">Additional labels for a new snapshot.</param>
    public async Task<IReadOnlyList<Resource<ReplicatedVolumeSnapshot>>> EnsureAsync(
        IReadOnlyList<SnapshotRequest> orders, CancellationToken token, params (string Key, string Value)[] labels)
    {
        List<(Resource<ReplicatedVolumeSnapshot>? Existing, JsonObject? Document)> steps = [];
        foreach (SnapshotRequest order in orders)
        {
            steps.Add(await FindAsync(order.Name, token) is { } existing
                ? (RequireMatch(existing, order), null)
                : (null, await ToDocumentAsync(order, labels, token)));
        }

        foreach (IGrouping<string?, JsonObject> added in steps.Select(step => step.Document).OfType<JsonObject>().GroupBy(ClaimNamespaceOf))
        {
            limit.RequireRoom(added.Key, added.Count());
        }

        List<Resource<ReplicatedVolumeSnapshot>> snapshots = [];
        foreach ((Resource<ReplicatedVolumeSnapshot>? existing, JsonObject? document) in steps)
        {
            snapshots.Add(existing ?? await CreateAsync(document!, token));
        }

        return snapshots;
    }

    /// <summary>Requests the deletion. The snapshot's finalizer then removes its data. An unknown snapshot is no error.</summary>
    public async Task DeleteAsync(string name, CancellationToken token)
    {
        if (IsName(name))
        {
            await watch.Client.DeleteAsync(volumes.KeyOf(name), uid: null, token);
        }
    }

    private static string? ClaimNamespaceOf(JsonObject document) =>
        ((string?)document["metadata"]!["annotations"]?[DriverMarks.ClaimAnnotation])?.Split('/')[0];

    private static Resource<ReplicatedVolumeSnapshot> RequireMatch(Resource<ReplicatedVolumeSnapshot> existing, SnapshotRequest order)
    {
        SnapshotSpec spec = existing.Value.Spec;
        return existing.IsBeingDeleted
                ? throw CsiError.Of(StatusCode.Aborted, $"The former snapshot {existing.Key} is still being deleted.")
            : (spec.Volume, spec.Group, spec.GroupSize) != (order.Spec.Volume, order.Spec.Group, order.Spec.GroupSize)
                ? throw CsiError.Of(StatusCode.AlreadyExists, $"The snapshot {existing.Key} exists, but it has another source.")
            : existing;
    }

    private async Task<Resource<ReplicatedVolumeSnapshot>> CreateAsync(JsonObject document, CancellationToken token) =>
        await watch.Client.CreateAsync(volumes.Namespace, document, token).OrNullAsync(ApiErrorKind.NotFound)
        ?? throw CsiError.Of(StatusCode.FailedPrecondition, $"The CRD of {ReplicatedVolumeSnapshot.KindName} is missing. Install it.");

    private async Task<JsonObject> ToDocumentAsync(SnapshotRequest order, (string Key, string Value)[] moreLabels, CancellationToken token)
    {
        string volume = order.Spec.Volume!;
        if (await volumes.FindAsync(volume, token) is not { IsBeingDeleted: false })
        {
            throw CsiError.Of(StatusCode.NotFound, $"The source volume {volumes.KeyOf(volume)} does not exist.");
        }

        V1PersistentVolume? persistent = await PersistentVolumeOfAsync(volume, token);
        ObjectKey? claim = persistent?.Spec.ClaimRef is { } bound ? new ObjectKey(bound.NamespaceProperty, bound.Name) : null;
        JsonObject metadata = DriverVolumes.NewMetadata(order.Name, claim);
        foreach ((string key, string value) in moreLabels)
        {
            metadata["labels"]![key] = value;
        }

        SnapshotOrigin? origin = persistent?.Origin(await FindClaimAsync(claim, token));
        JsonNode annotations = metadata["annotations"] ??= new JsonObject();
        foreach ((string key, string value) in order.Annotations.Concat(origin?.ToAnnotations() ?? []))
        {
            annotations[key] = value;
        }

        if (order.GivenName is { } given)
        {
            annotations[SnapshotOrigin.GivenNameAnnotation] = given;
        }

        return new() { ["metadata"] = metadata, ["spec"] = JsonSerializer.SerializeToNode(order.Spec, VolumeDocument.JsonOptions) };
    }

    /// <summary>An unreadable claim counts as missing, because the snapshot matters more than the claim's labels.</summary>
    private async Task<Resource<Claim>?> FindClaimAsync(ObjectKey? claim, CancellationToken token) => claim is { Name.Length: > 0 } key
        ? await claims.GetAsync(key, token).OrNullAsync(ApiErrorKind.NotFound, ApiErrorKind.TooLong, ApiErrorKind.Malformed)
        : null;

    /// <summary>A provisioned one has the name of its volume, which saves a list of all PersistentVolumes.</summary>
    private async Task<V1PersistentVolume?> PersistentVolumeOfAsync(string volume, CancellationToken token) =>
        await persistentVolumes.FindAsync(new("", volume), token) is { Value: { Status.Phase: "Bound" } named }
        && named.VolumeName() == volume
            ? named
            : (await volumes.PersistentVolumesOfAsync(volume, token)).MaxBy(p => p.Status?.Phase == "Bound");
}
