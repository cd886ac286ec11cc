using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>A claim may name its source long before it has a volume. There is no such service without the CSI driver.</summary>
internal interface IPendingRestores
{
    /// <summary>Returns a pending claim that is entitled to the snapshot and names it as its source, or null.</summary>
    Task<ObjectKey?> ClaimOfAsync(Resource<ReplicatedVolumeSnapshot> snapshot, CancellationToken token);
}
