using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes.Status;

/// <summary>
/// Collects the features' conditions, and notifies features of what a reconcile has seen. A failure of a feature is logged and counted.
/// It does not fail the reconcile, which may be a failover.
/// </summary>
internal sealed class FeatureReports(
    ClusterWatch cluster, UnreachableAgents unreachable, IEnumerable<IVolumeCondition> conditions, ILogger<FeatureReports> log)
{
    public event Action<ObjectKey, VolumeObservation>? Observed;

    /// <summary>A plan that deletes a copy has failed.</summary>
    public event Action<ObjectKey>? DeletionFailed;

    public void Notice(ObjectKey volume, VolumeObservation seen) => Isolate(volume, () => Observed?.Invoke(volume, seen));

    public void NoticeFailedDeletion(ObjectKey volume) => Isolate(volume, () => DeletionFailed?.Invoke(volume));

    public ReplicatedVolumeStatus Complete(VolumeSession session, ReplicatedVolumeStatus status, VolumePlan? plan, VolumeObservation seen)
    {
        foreach (IVolumeCondition feature in conditions)
        {
            VolumeCondition? condition = session.Before.Conditions.FirstOrDefault(c => c.Type == feature.Type);
            Isolate(session.Volume.Key, () => condition = feature.Of(session.Volume.Key, condition, status));
            if (condition is not null)
            {
                status = status with { Conditions = [.. status.Conditions.Where(c => c.Type != feature.Type), condition] };
            }
        }

        bool looksForNodes = plan?.State is VolumeState.Unplaced or VolumeState.Unrecorded;
        status = unreachable.Note(status, looksForNodes ? cluster.Agents.Nodes : seen.Agents.Keys);
        return status with { LastRequest = session.Before.LastRequest };
    }

    private void Isolate(ObjectKey volume, Action feature)
    {
        try
        {
            feature();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Controller.CountError(VolumeController.Name);
            log.FeatureFailed(e, VolumeController.Name, volume);
        }
    }
}
