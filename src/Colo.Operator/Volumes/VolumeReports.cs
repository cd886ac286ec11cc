using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Volumes.Requests;
using Colo.Operator.Volumes.Status;

namespace Colo.Operator.Volumes;

/// <summary>Publishes the plan and the outcome of a reconcile: status, Events, metrics, and the answers to requests.</summary>
internal sealed class VolumeReports(
    EventReporter reporter, StatusPublisher publisher, FeatureReports features, FinalizerUpdater finalizers, RequestHandler requestHandler)
{
    public void Forget(ObjectKey volume) => reporter.Forget(volume);

    public void Notice(VolumeSession session, VolumeObservation seen) => features.Notice(session.Volume.Key, seen);

    public void NoticeFailedDeletion(VolumeSession session) => features.NoticeFailedDeletion(session.Volume.Key);

    /// <returns>False: the volume may have changed since it was observed, so the plan must not run.</returns>
    public async Task<bool> PublishStatusAsync(VolumeSession session, ReconcileDecision decision, VolumePlan plan, CancellationToken token)
    {
        reporter.ReportPlan(session, plan, decision.Seen);
        if (plan.State == VolumeState.TakingOver)
        {
            // The guest is waiting, so change the record first. If the operator crashes after that, its successor completes the failover.
            session.IsSwitchingOver = false;
            return true;
        }

        ReplicatedVolumeStatus status = features.Complete(session, decision.Status, plan, decision.Seen);
        bool published = await publisher.PublishAsync(session, status, plan, token);

        // A promotion continues even if its status could not be written.
        return published || plan.Actions.Count == 0 || plan.Phase == VolumePhase.FailingOver;
    }

    public async Task<TimeSpan> PublishResultAsync(
        VolumeSession session, VolumeRequests requests, VolumeOutcome outcome, CancellationToken token)
    {
        reporter.Report(session, outcome);
        await finalizers.ReleaseAsync(session, outcome, token);
        if (session.Volume.IsBeingDeleted && outcome.Plan is null or { State: VolumeState.Deleting })
        {
            return outcome.RequeueAfter;
        }

        IReadOnlyList<SettledRequest> answers = requestHandler.Answer(session, requests, outcome.Settled);
        RequestHandler.KeepUnwritten(session, requests, answers);
        if (session.Record.AwaitsRetry && answers.Count == 0)
        {
            // The status would wait for the same API server, and delay the next attempt.
            return outcome.RequeueAfter;
        }

        if (outcome.Plan is null || answers.Count > 0 || (outcome.Plan.State == VolumeState.TakingOver && !outcome.Worked))
        {
            ReplicatedVolumeStatus status = features.Complete(session, outcome.Status, outcome.Plan, outcome.Seen);
            if (await publisher.PublishAsync(session, requestHandler.WithLastRequest(status, answers), outcome.Plan, token))
            {
                await requestHandler.CloseAsync(session, answers, token);
            }

            return answers.Count > 0 ? VolumeWorker.Soon : outcome.RequeueAfter;
        }

        // A request that cannot run yet is evaluated again before it is refused.
        return session.Pending.Values.Any(r => r.BlockedSince is not null) && outcome.RequeueAfter > RequestHandler.RecheckInterval
            ? RequestHandler.RecheckInterval
            : outcome.RequeueAfter;
    }
}
