using Colo.Control;

namespace Colo.Operator.Volumes;

/// <summary>
/// Lets a feature add facts to a volume's plan. If it throws, the reconcile fails, because a missing input could allow a deletion.
/// </summary>
internal interface IVolumeInput
{
    /// <summary>Runs before the agents are observed. The volume's failover waits for it.</summary>
    ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token) => new(request);

    /// <summary>Runs between the observation and the plan.</summary>
    ReconcileRequest AddObserved(ReconcileRequest request, VolumeSession session, VolumeObservation seen) => request;
}
