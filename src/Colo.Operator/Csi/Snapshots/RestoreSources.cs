using Colo.Contracts;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;
using Colo.Operator.Snapshots;
using Grpc.Core;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>Finds the snapshot that a claim names, and checks that it fits. A rejection is an <see cref="RpcException"/>.</summary>
internal sealed class RestoreSources(
    IKubernetes api, SnapshotWatch watch, OperatorOptions options, TimeProvider time, IPendingRestores? pending = null)
{
    /// <summary>Only an administrator or a backup program can write a content. Velero's data mover needs it.</summary>
    private const string AllowModeChange = "snapshot.storage.kubernetes.io/allow-volume-mode-change";

    private readonly ResourceClient<StandardSnapshot> volumeSnapshots = new(api, SnapshotResources.Snapshots, time);
    private readonly ResourceClient<Content> contents = new(api, SnapshotResources.Contents, time);

    public static bool IsSnapshot(ClaimSource source) =>
        source.ApiGroup == SnapshotResources.Group && source.Kind == SnapshotResources.Snapshots.Kind;

    /// <param name="key">A VolumeSnapshot in the namespace of the claim.</param>
    public async Task<SourceSpec> OfClaimAsync(ObjectKey key, string volumeMode, CancellationToken token)
    {
        Resource<Content> content = await ContentOfAsync(key, token);
        Resource<ReplicatedVolumeSnapshot> snapshot = await GetAsync(content.Value.SnapshotHandle!, token);

        // A tenant must not choose the bytes that the node's kernel parses as a filesystem.
        string? mode = content.Value.Spec.SourceVolumeMode ?? snapshot.Metadata.Annotation(SnapshotOrigin.VolumeModeAnnotation);
        return mode is null || mode == volumeMode || content.Metadata.Annotation(AllowModeChange) == "true"
            ? new() { Snapshot = snapshot.Key.Name }
            : throw CsiError.Invalid(
                $"The VolumeSnapshot {key} has volumeMode {mode}, and this claim has {volumeMode}. Create it again with that mode.");
    }

    /// <param name="key">A VolumeSnapshot.</param>
    public async Task<Resource<ReplicatedVolumeSnapshot>> BoundToAsync(ObjectKey key, CancellationToken token) =>
        await GetAsync((await ContentOfAsync(key, token)).Value.SnapshotHandle!, token);

    /// <summary>The volume mode is the caller's task, as it is for the stock provisioner.</summary>
    public async Task RequireFitAsync(string name, VolumeOrder order, CancellationToken token)
    {
        Resource<ReplicatedVolumeSnapshot> snapshot = await GetAsync(name, token);
        if (snapshot.SizeBytes() > order.Spec.Size.Bytes)
        {
            throw CsiError.Of(
                StatusCode.OutOfRange,
                $"The snapshot has {new ByteQuantity(snapshot.SizeBytes())}. Create the claim again with at least that size.");
        }

        if (order.Filesystem is { } wanted && snapshot.Metadata.Annotation(SnapshotOrigin.FilesystemAnnotation) is { } found
            && found != wanted)
        {
            throw CsiError.Invalid(
                $"The snapshot has {found}, and this claim has {wanted}. Create it again with a StorageClass whose fstype is {found}.");
        }

        // A failing backup must not prevent a restore from the nodes.
        if (snapshot.Value.Status is not ({ Phase: SnapshotPhase.Ready } or { Phase: SnapshotPhase.Uploading, Nodes.Count: > 0 }))
        {
            throw CsiError.Of(StatusCode.Unavailable, snapshot.WhyNotReady());
        }
    }

    private async Task<Resource<Content>> ContentOfAsync(ObjectKey key, CancellationToken token)
    {
        if (await volumeSnapshots.FindAsync(key, token) is not { } snapshot)
        {
            throw CsiError.Of(StatusCode.NotFound, $"The VolumeSnapshot {key} does not exist. Name one in the namespace of the claim.");
        }

        // A tenant can write the name of any content into a VolumeSnapshot. Only the reference back proves the binding.
        if (snapshot.Value.Status?.BoundVolumeSnapshotContentName is not { } name || !DriverSnapshots.IsName(name)
            || await contents.FindAsync(new("", name), token) is not { } content
            || content.Value.Spec.VolumeSnapshotRef != new ContentOwner(key.Namespace, key.Name, snapshot.Uid))
        {
            throw CsiError.Of(
                StatusCode.Unavailable,
                $"The VolumeSnapshot {key} is not bound to a content. The restore starts when it is ready. "
                + (snapshot.Value.Status?.Error?.Message ?? "If this lasts, check that the snapshot-controller runs."));
        }

        return content switch
        {
            { Value.Spec.Driver: not CsiDriver.Name } => throw CsiError.Invalid(
                $"The VolumeSnapshot {key} belongs to another driver. Restore it with that driver, and copy the data with a pod."),
            { Value.SnapshotHandle: not null } => content,
            _ => throw CsiError.Of(
                StatusCode.Unavailable,
                $"The VolumeSnapshot {key} is not ready. The restore starts when it is. {content.Value.Error}".Trim()),
        };
    }

    /// <summary>A deleted snapshot is a source only while a pending claim keeps it.</summary>
    private async Task<Resource<ReplicatedVolumeSnapshot>> GetAsync(string name, CancellationToken token)
    {
        ObjectKey key = new(options.Namespace, name);
        return DriverSnapshots.IsName(name) && await watch.Client.FindAsync(key, token) is { } snapshot && await StaysAsync(snapshot)
            ? snapshot
            : throw CsiError.Of(StatusCode.NotFound, $"The snapshot {key} does not exist. Name another source.");

        async Task<bool> StaysAsync(Resource<ReplicatedVolumeSnapshot> found) => !found.IsBeingDeleted
            || (!found.IsBeingRemoved() && pending is not null && await pending.ClaimOfAsync(found, token) is not null);
    }
}
