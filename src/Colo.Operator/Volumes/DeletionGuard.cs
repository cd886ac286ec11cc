using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using k8s;
using k8s.Models;

namespace Colo.Operator.Volumes;

/// <summary>
/// A volume has <see cref="Finalizer"/> while a PersistentVolume needs it. The chart's admission policies then refuse to delete the volume,
/// its namespace and its CRD. If a deletion gets past them, the operator keeps serving the volume until the finalizer is gone.
/// </summary>
internal sealed class DeletionGuard(IKubernetes api, ClusterWatch cluster, EventRecorder events, TimeProvider time)
{
    /// <summary>Finalizer on a volume. Protects the volume while a PersistentVolume needs it.</summary>
    public const string Finalizer = "colo.dev/persistent-volume";

    /// <summary>Annotation on a volume. The comma-separated UIDs of the PersistentVolumes that the operator has seen Bound.</summary>
    private const string BoundAnnotation = "colo.dev/bound-through";

    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);
    private readonly FinalizerPatcher<ReplicatedVolume> finalizers = new(api, ResourceVolumes.Type, time);

    public static bool Holds(Resource<ReplicatedVolume> volume) => volume.Metadata.Finalizers?.Contains(Finalizer) == true;

    /// <summary>
    /// A restored PersistentVolume may name the former UID of its claim. Kubernetes then releases it, although no user has deleted a claim.
    /// </summary>
    public static bool IsUnboundSinceRestore(V1PersistentVolume persistent, Resource<ReplicatedVolume> volume) =>
        BoundUids(volume) is { Length: > 0 } bound
            ? !bound.Contains(persistent.Metadata.Uid, StringComparer.Ordinal)
            : volume.Value.Status is not { RecordRevision: not null, AdoptedUid: null };

    /// <summary>Distinguishes a volume that is not restored yet from one that the driver has already deleted.</summary>
    public async Task<bool> AwaitsRestoreAsync(V1PersistentVolume persistent, ObjectKey missing, CancellationToken token) =>
        cluster.Agents.Nodes.Select(cluster.Agents.Describe)
            .Any(agent => agent.Answers && agent.Volumes.Any(copy => new ObjectKey(copy.Namespace, copy.Name) == missing))
        || (await ClaimOfAsync(persistent, token))?.Value.Spec.VolumeName == persistent.Metadata.Name;

    /// <param name="named">All PersistentVolumes that name the volume.</param>
    public async Task UpdateAsync(Resource<ReplicatedVolume> volume, IReadOnlyList<V1PersistentVolume> named, CancellationToken token)
    {
        if (named.Any(persistent => Needs(persistent, volume)))
        {
            await finalizers.AddAsync(volume, Finalizer, token);
            foreach (V1PersistentVolume restored in named.Where(p => IsBound(p) && IsUnboundSinceRestore(p, volume)))
            {
                await RetainIfOwnedAsync(restored, token);
            }

            await NoteBoundAsync(volume, named, token);
        }
        else if (Holds(volume))
        {
            await ReleaseAsync(volume, token);
        }
    }

    public Task ReleaseAsync(Resource<ReplicatedVolume> volume, CancellationToken token) =>
        finalizers.RemoveAsync(volume, f => f == Finalizer, token);

    private static bool Needs(V1PersistentVolume persistent, Resource<ReplicatedVolume> volume) =>
        persistent.Metadata.DeletionTimestamp is not null ? IsBound(persistent)
        : !persistent.IsDueForDeletion() || IsUnboundSinceRestore(persistent, volume);

    private static bool IsBound(V1PersistentVolume persistent) => persistent.Status?.Phase == "Bound";

    private static string[] BoundUids(Resource<ReplicatedVolume> volume) => volume.Metadata.Annotation(BoundAnnotation)?.Split(',') ?? [];

    private Task<Resource<Claim>?> ClaimOfAsync(V1PersistentVolume persistent, CancellationToken token) =>
        claims.FindAsync(new(persistent.Spec.ClaimRef.NamespaceProperty, persistent.Spec.ClaimRef.Name), token);

    /// <summary>The garbage collector deletes a restored claim that names the former UID of its owner, possibly much later.</summary>
    private async Task RetainIfOwnedAsync(V1PersistentVolume restored, CancellationToken token)
    {
        if (restored.Spec is not { PersistentVolumeReclaimPolicy: "Delete", ClaimRef: not null }
            || await ClaimOfAsync(restored, token) is { Metadata.OwnerReferences: null or [] })
        {
            return;
        }

        JsonObject retain = new() { ["spec"] = new JsonObject { ["persistentVolumeReclaimPolicy"] = "Retain" } };
        Resource<V1PersistentVolume> patched =
            await persistentVolumes.MergePatchAsync(ObjectKey.Of(restored.Metadata), retain, null, token);
        events.Record(
            StorageResources.PersistentVolumes.ReferenceTo(patched), EventType.Warning, EventReason.RetainedAfterRestore,
            "The reclaim policy is now Retain, because Kubernetes deletes a restored claim whose owner has a new UID. "
            + "Check the claim's ownerReferences before you set Delete again.");
    }

    private async Task NoteBoundAsync(Resource<ReplicatedVolume> volume, IReadOnlyList<V1PersistentVolume> named, CancellationToken token)
    {
        HashSet<string> before = [.. BoundUids(volume)];
        string[] now = [.. named.Where(p => IsBound(p) || before.Contains(p.Metadata.Uid)).Select(p => p.Metadata.Uid)];
        if (!before.IsSupersetOf(now))
        {
            JsonObject annotations = new() { [BoundAnnotation] = string.Join(',', now) };
            JsonObject metadata = new() { ["uid"] = volume.Uid, ["annotations"] = annotations };
            await volumes.MergePatchAsync(volume.Key, new JsonObject { ["metadata"] = metadata }, subresource: null, token);
        }
    }
}
