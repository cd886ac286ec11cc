using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Adoption;

namespace Colo.Operator.Volumes;

/// <summary>Secures what a plan needs before it runs: the volume's identity, a worker, disk space and finalizers.</summary>
internal sealed class VolumeAdmission(
    Adopter adopter, WorkerLimit limit, NodeInventory nodes, FinalizerUpdater finalizers, TimeProvider time, ILogger<VolumeAdmission> log)
{
    /// <summary>A new primary usually updates the record within this time.</summary>
    private static readonly TimeSpan RecordUpdateTime = TimeSpan.FromMilliseconds(500);

    /// <summary>The status of a volume with a new primary waits at most this long for the failovers of other volumes.</summary>
    private static readonly TimeSpan LongestStatusDelay = TimeSpan.FromSeconds(30);

    /// <summary>A status that only reports a silent copy waits from this long before the heartbeat timeout to this long after it.</summary>
    private static readonly TimeSpan TimeoutMargin = TimeSpan.FromSeconds(1);

    /// <summary>An agent that only the operator cannot reach is never silent for this long, because it renews its Lease.</summary>
    private static readonly TimeSpan MissedRenewal = TimeSpan.FromSeconds(2);

    public WorkerLimit.Slot Open(ObjectKey volume) => limit.Open(volume);

    /// <inheritdoc cref="Adopter.SettleAsync"/>
    public Task<bool> SettleIdentityAsync(VolumeSession session, CancellationToken token) => adopter.SettleAsync(session, token);

    /// <inheritdoc cref="Adopter.AnnotateAsync"/>
    public Task AnnotateIdentityAsync(VolumeSession session, CancellationToken token) => adopter.AnnotateAsync(session, token);

    public bool TryTake(WorkerLimit.Slot slot, VolumeSession session, VolumePlan plan)
    {
        long since = session.WaitingSince ?? time.GetTimestamp();
        if (slot.TryTake(plan, since) is not { } busy)
        {
            return true;
        }

        if (session.WaitingSince is null)
        {
            log.Postponed(session.Volume.Key.ToString(), busy);
        }

        session.WaitingSince = since;
        return false;
    }

    /// <summary>
    /// Guests wait for updates of the record, so these go first. A write of the status would make the API server repeat the new primary's
    /// update, and would take its time from other failovers.
    /// </summary>
    public TimeSpan? DelayOfStatus(VolumeSession session, VolumePlan plan, VolumeInput input)
    {
        if (AwaitsRecordChange(plan, input))
        {
            return plan.RecheckAfter;
        }

        if (plan.Actions.Count > 0 || session.OpenedAt is not { } opened)
        {
            return null;
        }

        TimeSpan age = time.GetElapsedTime(opened);
        return plan switch
        {
            { State: VolumeState.PrimaryWaiting } when age < RecordUpdateTime => RecordUpdateTime - age,
            { State: VolumeState.PrimaryWaiting or VolumeState.SecondaryLost, Consumers.Change: null, Reminder: null }
                when age < LongestStatusDelay && limit.HasFailover => VolumeWorker.RetryDelay,
            _ => null,
        };
    }

    public bool TryReserveCopies(VolumeSession session, ReconcileDecision decision, VolumePlan plan) =>
        nodes.TryReserve(session.Uid, decision.Input.SpecWithDiskSize, plan.NewCopies, decision.Input.DataBytes);

    public bool TryReserveGrowth(VolumeInput input, long sizeBytes) => nodes.TryReserveGrowth(input, sizeBytes);

    public void CancelGrowth(VolumeSession session) => nodes.CancelGrowth(session.Uid);

    public Task<bool> EnsureFinalizersAsync(VolumeSession session, ReconcileDecision decision, CancellationToken token) =>
        finalizers.EnsureAsync(session, decision.Nodes, token);

    /// <summary>A copy is about to count as lost. The operator then fails over, or the primary records it as Stale.</summary>
    internal static bool AwaitsRecordChange(VolumePlan plan, VolumeInput input) =>
        plan is { State: VolumeState.PrimarySuspect or VolumeState.SecondaryLost, Actions.Count: 0, Consumers.Change: null, Reminder: null }
        && input.Record is { SecondaryState: SecondaryState.InSync } record
        && (plan.State == VolumeState.PrimarySuspect ? [record.Primary] : record.Candidates).Select(input.Replica).Any(
            copy => copy is { Answers: false } && copy.SilentFor > MissedRenewal
                && (copy.SilentFor - input.Spec.Failover.HeartbeatTimeout.Value).Duration() < TimeoutMargin);
}
