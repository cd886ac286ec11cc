using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>The PersistentVolume of a deleted claim stays the source of the clones that were created before its release.</summary>
/// <remarks>
/// The API server sets the times that decide this. So a later claim can neither keep nor read a released volume, even in a new namespace
/// of the same name. A finalizer on the source claim would come too late while the operator is down.
/// </remarks>
internal sealed class ReleasedSources(IKubernetes api, StorageWatch watch, ClusterWatch cluster, OperatorOptions options, TimeProvider time)
{
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.BareClaims, time);

    /// <summary>Returns the PersistentVolume of the deleted claim that a clone means, or null.</summary>
    /// <param name="present">The claim that has the source's name now.</param>
    public V1PersistentVolume? Find(ObjectKey source, Resource<Claim>? present, V1ObjectMeta clone)
    {
        if (present?.Metadata.CreationTimestamp <= clone.CreationTimestamp)
        {
            return null;
        }

        return watch.Synced.IsCompleted
            ? watch.PersistentVolumes.Select(p => p.Value)
                .Where(p => FormerClaimOf(p) == source && clone.CreationTimestamp <= p.Status.LastPhaseTransitionTime)
                .MinBy(p => p.Status.LastPhaseTransitionTime)
            : throw CsiError.Of(StatusCode.Unavailable, "The operator is starting.");
    }

    /// <summary>Names a clone that finds its source only through this PersistentVolume, or returns null.</summary>
    public async Task<string?> CloneOfAsync(V1PersistentVolume persistent, CancellationToken token)
    {
        if (FormerClaimOf(persistent) is not { } source || Volume(persistent.VolumeName()!) is not { } data)
        {
            return null;
        }

        // A deletion must not depend on an outdated cache. Once a clone has a volume, that keeps the source.
        IReadOnlyList<Resource<Claim>> found = (await claims.SelectAsync(
            new() { Namespace = source.Namespace }, claim => claim.Key == source || claim.IsPendingCloneOf(source), token)).Items;
        Resource<Claim>? present = found.FirstOrDefault(claim => claim.Key == source);
        return found.Where(claim => Volume(DriverMarks.VolumeNameOf(claim)) is null && MeansIt(claim.Metadata))
            .Select(claim => $"the claim {claim.Key}")
            .Concat(cluster.Volumes.Where(copy => LooksUpSource(copy) && MeansIt(copy.Metadata)).Select(copy => $"the volume {copy.Key}"))
            .Min(StringComparer.Ordinal);

        bool MeansIt(V1ObjectMeta clone) => Find(source, present, clone)?.Metadata.Uid == persistent.Metadata.Uid;

        // A fill that has recorded its source finds it after the deletion of the source's volume, too.
        bool LooksUpSource(Resource<ReplicatedVolume> copy) =>
            new ObjectKey(copy.Key.Namespace, copy.Value.Spec.Source.Pvc ?? "") == source && DataSources.CanStillCopy(copy, data)
            && !(persistent.IsDueForDeletion() && copy.Value.Status?.RecordFill?.SourceUid == data.Value.DataUid);
    }

    private static ObjectKey? FormerClaimOf(V1PersistentVolume persistent) =>
        persistent is { Status.Phase: "Released", Spec.ClaimRef: { } claim } && persistent.VolumeName() is not null
            ? new(claim.NamespaceProperty, claim.Name)
            : null;

    private Resource<ReplicatedVolume>? Volume(string name) => cluster.Volume(new(options.Namespace, name));
}
