using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Quiesce;
using Colo.Operator.Volumes.Requests;

namespace Colo.Operator.Volumes;

internal sealed class VolumeWorker(
    VolumeSessions sessions, VolumeInputs inputs, VolumeAdmission admission, QuiescedCheckpoint quiesce, VolumeReports reports,
    TimeProvider time) : IReconciler
{
    public static readonly TimeSpan Soon = TimeSpan.FromMilliseconds(50);
    public static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(2);

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        using WorkerLimit.Slot slot = admission.Open(key);
        if (sessions.Begin(key) is not { } session)
        {
            reports.Forget(key);
            return ReconcileResult.Done;
        }

        if (session.Volume.IsBeingDeleted && session.Volume.Metadata.Finalizers?.Any(VolumeFinalizers.IsOurs) != true)
        {
            return ReconcileResult.Done;
        }

        // After an adoption, the next version from the informer starts a session for the adopted UID.
        if (session.Uid != session.Volume.Value.DataUid || !await admission.SettleIdentityAsync(session, token))
        {
            return ReconcileResult.After(RetryDelay);
        }

        TimeSpan delay = await ReconcileAsync(session, slot, token);
        await admission.AnnotateIdentityAsync(session, token);
        return ReconcileResult.After(delay) with { IsUnfinished = session.IsChangingPrimary };
    }

    private async Task<TimeSpan> ReconcileAsync(VolumeSession session, WorkerLimit.Slot slot, CancellationToken token)
    {
        // 1. Observe.
        VolumeRecord? cached = VolumeRecordObject.FromCache(session.Uid, session.Volume.Value.Status);
        (ReconcileRequest request, VolumeRequests requests) = await inputs.ReadAsync(session, cached, token);
        session.Record.Begin(cached);
        VolumeObservation seen = await session.Reconciler.ObserveAsync(request, token);
        reports.Notice(session, seen);
        request = inputs.AddObserved(request, session, seen);

        // 2. Plan, and reserve the worker and the disk space that the plan needs. A volume that must wait for a worker polls nothing.
        if (session.Reconciler.Preview(request, seen) is { } expected && !admission.TryTake(slot, session, expected))
        {
            return RetryDelay;
        }

        ReconcileDecision decision = await session.Reconciler.PlanAsync(request, seen, token);
        if (decision.Plan is not { } plan)
        {
            return await reports.PublishResultAsync(session, requests, decision.WithoutActions(), token);
        }

        if (!admission.TryTake(slot, session, plan))
        {
            return RetryDelay;
        }

        inputs.StartPodChecks(session, plan);
        if (admission.DelayOfStatus(session, plan, decision.Input) is { } delay)
        {
            return delay;
        }

        if (!admission.TryReserveCopies(session, decision, plan))
        {
            return Soon;
        }

        // 3. Ensure finalizers. From here on, a deletion waits until the side effects are undone.
        if ((plan.Actions.Count > 0 || plan.HasCompleteCopies) && !session.Volume.IsBeingDeleted
            && !await admission.EnsureFinalizersAsync(session, decision, token))
        {
            return Soon;
        }

        // 4. Publish the status.
        if (!await reports.PublishStatusAsync(session, decision, plan, token))
        {
            return Soon;
        }

        if (plan.GrowsToBytes is { } sizeBytes && !admission.TryReserveGrowth(decision.Input, sizeBytes))
        {
            return Soon;
        }

        // 5. Execute. The guest thaws before the slot is released, because thawing may take long.
        await using IAsyncDisposable? frozenGuest = await quiesce.FreezeIfNeededAsync(session.Volume, plan, token);
        session.IsChangingPrimary = plan.State is VolumeState.SwitchingOver or VolumeState.TakingOver or VolumeState.Promoting
            || (session.IsChangingPrimary
                && (plan.Actions.Count > 0 || plan.State == VolumeState.LinkBroken
                    || !StatusEvents.IsServed(decision.Status) || !StatusEvents.IsServed(session.Before)));
        VolumeOutcome outcome = await session.Reconciler.ExecuteAsync(request, decision, token);
        if (!outcome.Worked && plan.Actions.OfType<VolumeAction.DeleteReplica>().Any())
        {
            reports.NoticeFailedDeletion(session);
        }

        session.OpenedAt =
            plan.State is VolumeState.TakingOver or VolumeState.PrimaryUnprepared && outcome.Worked ? time.GetTimestamp() : null;
        if (plan.IsSteady || (plan.Actions.Count > 0 && !outcome.Worked))
        {
            session.WaitingSince = null;
        }

        if (plan.GrowsToBytes is not null && !outcome.Worked)
        {
            admission.CancelGrowth(session);
        }

        // 6. Publish the result.
        return await reports.PublishResultAsync(session, requests, outcome, token);
    }
}
