using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Volumes.Adoption;

internal sealed record FormerCopy(string Node, VolumeStatus Status)
{
    /// <summary>Its node and that of its last peer, which may have taken over since.</summary>
    public IEnumerable<string> Pair => Status.Peer?.Node is { Length: > 0 } peer ? [Node, peer] : [Node];
}

/// <summary>Collects the signs that an object had a predecessor.</summary>
internal sealed class FormerCopies(IKubernetes api, ClusterWatch cluster, UnreadPools unread, OperatorOptions options, TimeProvider time)
{
    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);

    public IReadOnlyList<FormerCopy> Named(ObjectKey key) =>
    [
        .. from node in cluster.Agents.Nodes.Order(StringComparer.Ordinal)
           from status in cluster.Agents.Describe(node).Volumes
           where status.Name == key.Name && status.Namespace == key.Namespace
           select new FormerCopy(node, status),
    ];

    public async Task<AdoptionInput> ObserveAsync(
        Resource<ReplicatedVolume> volume, IEnumerable<FormerCopy> copies, CancellationToken token)
    {
        string? requested = AdoptionPlanner.RequestedUid(volume.Value);
        bool isOfDriver = options.Csi && volume.Key.Namespace == options.Namespace && DriverMarks.IsCreatedByDriver(volume.Value);
        HashSet<string> reported = copies.Select(c => c.Status.Uid).ToHashSet(StringComparer.Ordinal);
        return new(volume.Value, reported)
        {
            DisputedUids = [.. reported.Where(uid => cluster.IsDisputed(volume.Id() with { Uid = uid }))],
            IsOfFormerClaim = isOfDriver && requested is null && await IsOfFormerClaimAsync(volume, token),
            IsFromTemplate = requested is not null
                && cluster.Volumes.Any(v => v.Value.DataUid == requested && v.Key.Name != volume.Key.Name),
            UnreadNodes = isOfDriver || requested is not null
                ? []
                : await unread.NodesAsync(volume.Value.Spec.StoragePool, AdoptionPlanner.FewestCopiesOf(volume.Value.Spec), token),
        };
    }

    /// <summary>The claim of a new volume is not bound yet, and has the UID in the volume's name.</summary>
    private async Task<bool> IsOfFormerClaimAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        bool isNamedAfterClaim = volume.Key.Name.Split('-', 2) is ["pvc", var uid] && Guid.TryParse(uid, out _);
        if (!isNamedAfterClaim || DriverMarks.IsProvisioning(volume)
            || volume.Metadata.Annotation(DriverMarks.ClaimAnnotation)?.Split('/') is not [var space, { Length: > 0 } name])
        {
            return false;
        }

        return await claims.FindAsync(new(space, name), token) is not { Value.Spec.VolumeName: "" } claim
            || DriverMarks.VolumeNameOf(claim) != volume.Key.Name;
    }
}
