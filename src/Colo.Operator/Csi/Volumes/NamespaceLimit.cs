using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Grpc.Core;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Limits the volumes and snapshots that the claims of one namespace have in the operator's namespace. A ResourceQuota cannot, because they
/// may outlive the tenant's objects. The caches lag, so concurrent requests can each exceed the limit by one.
/// </summary>
internal sealed class NamespaceLimit(ClusterWatch cluster, SnapshotWatch snapshots, OperatorOptions options)
{
    /// <param name="claimNamespace">Null if the request names no claim.</param>
    public void RequireRoom(string? claimNamespace, int added)
    {
        if (claimNamespace is not null && (cluster.LacksRoomForClaimsOf(claimNamespace) || snapshots.LacksRoomForClaimsOf(claimNamespace)))
        {
            throw CsiError.Of(
                StatusCode.ResourceExhausted,
                $"The operator has no memory for more volumes and snapshots of the namespace {claimNamespace}. "
                + "Delete some, or ask your administrator to raise its memory limit.");
        }

        if (options.CsiNamespaceLimit == 0 || claimNamespace is null)
        {
            return;
        }

        if (!cluster.Synced.IsCompleted || !snapshots.Synced.IsCompleted)
        {
            throw CsiError.Of(StatusCode.Unavailable, "The operator is starting.");
        }

        int present = Count(cluster.Volumes) + Count(snapshots.All);
        if (present + added > options.CsiNamespaceLimit)
        {
            throw CsiError.Of(
                StatusCode.ResourceExhausted,
                $"The namespace {claimNamespace} has {present} volumes and snapshots, and its limit is {options.CsiNamespaceLimit}. "
                + "Retained ones count too. Delete some, or ask your administrator.");
        }

        int Count<T>(IEnumerable<Resource<T>> all) =>
            all.Count(one => DriverMarks.ClaimNamespaceOf(one, options.Namespace) == claimNamespace);
    }
}
