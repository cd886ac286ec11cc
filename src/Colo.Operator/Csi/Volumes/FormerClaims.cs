using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Runs instead of the provisioner if the driver is off. Releases the volumes whose PersistentVolumes are deleted then.</summary>
internal sealed class FormerClaims(ClusterWatch cluster, LiveVolumes live, DeletionGuard guard, TimeProvider time)
    : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    /// <summary>The volumes of one interval share a list. It can only keep a volume. A release needs a new list.</summary>
    private (long At, ILookup<ObjectKey, string> Named)? listed;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("formerclaims", this)
        {
            Workers = 1,
            Watches = [KeySources.Every(Interval, time, () => cluster.Volumes.Where(DeletionGuard.Holds).Select(volume => volume.Key))],
        },
    ];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (cluster.Volume(key) is not { } volume || !DeletionGuard.Holds(volume)
            || (listed is var (at, before) && time.GetElapsedTime(at) < Interval / 2 && before.Contains(key)))
        {
            return ReconcileResult.Done;
        }

        ILookup<ObjectKey, string> named = await live.PersistentVolumesAsync(token);
        listed = (time.GetTimestamp(), named);
        if (!named.Contains(key))
        {
            await guard.ReleaseAsync(volume, token);
        }

        return ReconcileResult.Done;
    }
}
