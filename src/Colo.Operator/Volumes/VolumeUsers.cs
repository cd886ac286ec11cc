using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Volumes;

/// <summary>A feature whose objects need volumes.</summary>
internal interface IVolumeUser
{
    /// <param name="volume">Its object may not exist.</param>
    VolumeUse AddTo(VolumeUse use, ObjectKey volume);
}

/// <summary>Collects the objects that need a volume. Its pods, guests and snapshots also depend on the reports of its agents.</summary>
internal sealed class VolumeUsers(IEnumerable<IVolumeUser> features) : IVolumeInput
{
    public VolumeUse Of(ObjectKey key) => features.Aggregate(VolumeUse.None, (use, feature) => feature.AddTo(use, key));

    public ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token) =>
        new(session.Volume.IsBeingDeleted
            ? request with { Use = Of(session.Volume.Key) with { HasPersistentVolume = DeletionGuard.Holds(session.Volume) } }
            : request);
}
