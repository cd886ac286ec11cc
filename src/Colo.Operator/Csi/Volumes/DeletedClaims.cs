using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Removes the finalizers of Kubernetes' storage controllers from a deleted claim, once they protect nothing.</summary>
internal sealed class DeletedClaims(IKubernetes api, StorageWatch watch, EventRecorder events, OperatorOptions options, TimeProvider time)
    : IControllerSource, IReconciler
{
    /// <summary>The stock provisioner puts it on the source of a clone. It remains after a change to the built-in one.</summary>
    private const string CloneFinalizer = "provisioner.storage.kubernetes.io/cloning-protection";

    /// <summary>
    /// The snapshot-controller keeps it until each VolumeSnapshot of the claim is ready, which includes the upload. But a snapshot needs
    /// the claim only until it is taken, because it keeps the volume itself.
    /// </summary>
    private const string SnapshotFinalizer = "snapshot.storage.kubernetes.io/pvc-as-source-protection";

    /// <summary>An Event has 1024 characters. The next one names further snapshots.</summary>
    private const int MaxNamedSnapshots = 10;

    /// <summary>VolumeSnapshots are not watched.</summary>
    private static readonly TimeSpan Recheck = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<StandardSnapshot> snapshots = new(api, SnapshotResources.Snapshots, time);

    public IEnumerable<ControllerDefinition> DefineControllers() => [new(watch.DeletedClaims, this) { Synced = watch.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (watch.Claim(key) is not { IsBeingDeleted: true, Metadata.Finalizers: { } finalizers } claim
            || watch.PersistentVolume(claim.Value.Spec.VolumeName)?.Value.VolumeName() is null)
        {
            return ReconcileResult.Done;
        }

        if (options.RunsProvisioner && finalizers.Contains(CloneFinalizer) && !watch.Claims.Any(other => other.IsPendingCloneOf(key)))
        {
            await RemoveAsync(claim, CloneFinalizer, token);
        }
        else if (finalizers.Contains(SnapshotFinalizer))
        {
            await ReleaseFromSnapshotsAsync(claim, token);
        }

        return ReconcileResult.After(Recheck);
    }

    private async Task ReleaseFromSnapshotsAsync(Resource<Claim> claim, CancellationToken token)
    {
        ResourceList<StandardSnapshot> untaken = await snapshots.SelectAsync(
            new() { Namespace = claim.Key.Namespace },
            snapshot => snapshot.Value.Spec?.Source?.PersistentVolumeClaimName == claim.Key.Name
                && snapshot is { IsBeingDeleted: false, Value.Status: null or { CreationTime: null, ReadyToUse: not true } },
            token);
        if (untaken.Items.Count > 0)
        {
            IEnumerable<string> names = untaken.Items.Select(one => one.Key.Name).Order(StringComparer.Ordinal).Take(MaxNamedSnapshots);
            events.Record(
                StorageResources.Claims.ReferenceTo(claim), EventType.Warning, EventReason.HeldBySnapshot,
                "The deletion waits until the claim's VolumeSnapshots are taken. To cancel them, run: "
                + $"kubectl delete volumesnapshot -n {claim.Key.Namespace} {string.Join(' ', names)}");
        }
        else if (!untaken.Unknown.AnyIn(claim.Key.Namespace))
        {
            await RemoveAsync(claim, SnapshotFinalizer, token);
        }
    }

    /// <summary>A write of the status can change finalizers, so the operator needs no right to edit claims.</summary>
    private async Task RemoveAsync(Resource<Claim> claim, string finalizer, CancellationToken token)
    {
        JsonArray kept = [.. claim.Metadata.Finalizers.Where(f => f != finalizer).Select(f => (JsonNode?)f)];

        // Kubernetes removes its own finalizers at the same time. That change queues the claim again.
        await claims.PatchMetadataIfUnchangedAsync(claim, "finalizers", kept, "status", token)
            .OrNullAsync(ApiErrorKind.Conflict, ApiErrorKind.NotFound);
    }
}
