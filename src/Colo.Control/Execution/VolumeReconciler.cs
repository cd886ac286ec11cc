using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// The steps of a reconcile: <see cref="ObserveAsync"/>, <see cref="PlanAsync"/>, <see cref="ExecuteAsync"/>. Only the last step has side
/// effects, so the caller can write finalizers and the status before it. No step throws because an agent or the record store fails.
/// </summary>
/// <remarks>
/// Keep one instance per volume and run one reconcile at a time. The instance holds only timers and caches, which a crash may lose.
/// </remarks>
public sealed class VolumeReconciler(string uid, IAgents agents, IVolumeRecordStore store, ReconcilerOptions options, TimeProvider time)
{
    /// <summary>A primary changes the record a few times for each attach. So one of these polls usually sees no change.</summary>
    private const int MaxPolls = 5;

    private static readonly Backoff Pauses = new(TimeSpan.FromMilliseconds(200), TimeSpan.FromSeconds(5));

    /// <summary>How often the record is read during a call that needs it. Most calls end sooner, and cost no read.</summary>
    private static readonly TimeSpan RecordCheck = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(5);

    /// <summary>Enough for a slow flush before the primary records Stale. After that, a failover may be the only way on.</summary>
    private static readonly TimeSpan HeldCallTimeout = Failover.HeldTimeout / 2;

    /// <summary>Several reminders fit into the primary's takeover timeout, so one may fail.</summary>
    private static readonly TimeSpan ReminderInterval = TimeSpan.FromSeconds(5);

    /// <summary>The former primary may go on writing until the promotion. So an older plan must not return to a checkpoint.</summary>
    private static readonly TimeSpan RollbackPlanLifetime = TimeSpan.FromSeconds(10);

    /// <summary>Leaves time for a slow check of the candidate, and for a second plan before the request expires.</summary>
    private static readonly TimeSpan ForcedPlanLifetime = VolumeIntent.RequestLifetime / 2;
    private static readonly TimeSpan SilenceCheck = TimeSpan.FromMilliseconds(200);

    private readonly VolumeObserver observer = new(uid, agents, store, time);
    private readonly ResyncAttempts attempts = new(time);
    private readonly DamageWatch damage = new(time);
    private readonly GuestHold guest = new(time);
    private readonly long observedSince = time.GetTimestamp();
    private (string Actions, TimeSpan Wait, long Since)? backoff;
    private string? lastFailure;

    /// <summary>The actions that last succeeded, as long as every plan since has had the same ones.</summary>
    private string? lastDone;
    private bool consumersWentFirst;
    private long polledAt = time.GetTimestamp();
    private long remindedAt = time.GetTimestamp();
    private bool hasDiscardedRollback;

    /// <summary>Adds a record that this process has seen before it became the leader.</summary>
    public void Remember(VolumeRecord record) => observer.Remember(record);

    public Task<VolumeObservation> ObserveAsync(ReconcileRequest request, CancellationToken token) =>
        observer.ObserveAsync(request.Volume.Spec.StoragePool, KnownNodes(request), poll: false, token);

    /// <summary>The plan for the cached reports. It only predicts the calls that <see cref="PlanAsync"/> will choose.</summary>
    public VolumePlan? Preview(ReconcileRequest request, VolumeObservation seen) =>
        seen.RecordFault is null ? VolumePlanner.Plan(ToInput(request, seen)) : null;

    public async Task<ReconcileDecision> PlanAsync(ReconcileRequest request, VolumeObservation seen, CancellationToken token)
    {
        VolumeInput input = ToInput(request, seen);
        VolumePlan? plan = seen.RecordFault is null ? VolumePlanner.Plan(input) : null;
        for (int polls = 0; plan is not null && ((polls == 0 && NeedsFreshReports(plan)) || MayUseOutdatedReports(plan, seen)); polls++)
        {
            if (polls == MaxPolls)
            {
                (plan, seen) = (null, seen with { RecordFault = "it changes faster than the agents can be polled" });
                break;
            }

            polledAt = time.GetTimestamp();
            seen = await observer.ObserveAsync(request.Volume.Spec.StoragePool, KnownNodes(request), poll: true, token);
            input = ToInput(request, seen);
            plan = seen.RecordFault is null ? VolumePlanner.Plan(input) : null;
        }

        if (plan?.SilenceToConfirm is { } silent && options.IsStillSilent is { } isStillSilent && !await isStillSilent(uid, silent, token))
        {
            input = input with { HasLateHeartbeat = true };
            plan = VolumePlanner.Plan(input);
        }

        if (plan?.State is not (VolumeState.PrimaryUnprepared or VolumeState.PrimarySuspect or VolumeState.PrimaryLost
            or VolumeState.TakingOver or VolumeState.Promoting))
        {
            observer.ForgetAttempts();
        }

        if (plan is null)
        {
            return new(null, input, seen, VolumeStatusBuilder.RecordUnreadable(request.Volume.Status, seen.RecordFault!), []);
        }

        hasDiscardedRollback &= plan.State is VolumeState.TakingOver or VolumeState.Promoting;
        if (plan is { IsSteady: true, Actions.Count: 0, Consumers.Change: null })
        {
            // Any failure belonged to a request that has been answered since.
            lastFailure = null;
        }

        ReplicatedVolumeStatus status = VolumeStatusBuilder.Build(plan, input, seen, request.GuestSocket) with { Message = Message(plan) };
        status = DataDamage.AddTo(status, seen, request.Volume.Status);
        if (options.GuestAddress is { } address)
        {
            string uri = $"{address}/{request.Volume.Metadata.Namespace}/{request.Volume.Metadata.Name}/{input.Uid}";
            status = status with { Endpoint = (status.Endpoint ?? new()) with { Tcp = uri } };
        }

        return new(plan, input, seen, status, RequestResults.Evaluate(request.Volume.Metadata.Name, plan, input));
    }

    public async Task<VolumeOutcome> ExecuteAsync(ReconcileRequest request, ReconcileDecision decision, CancellationToken token)
    {
        if (decision.Plan is not { } plan)
        {
            return decision.WithoutActions();
        }

        try
        {
            ActionRules.Check(decision.Input, plan);
        }
        catch (InvariantException bug)
        {
            // Nothing of this plan runs. A later plan is checked on its own.
            lastFailure = bug.Message;
            return decision.WithoutActions() with
            {
                Status = decision.Status with { Message = Message(plan) },
                Events = [decision.StateEvent, new(VolumeEvent.AssertionFailed, bug.Message, IsWarning: true)],
                RequeueAfter = PollInterval,
                Bug = bug,
            };
        }

        lastDone = lastDone == Text(plan) ? lastDone : null;
        RemindIfDue(plan.Reminder, request, decision, token);

        // A failover has priority over a change of the consumers. Other actions take turns with it, so that neither starves.
        bool hasActions = plan.Actions.Count > 0 && !BacksOff(plan);
        consumersWentFirst = plan.Consumers.Change is not null
            && !(hasActions && (consumersWentFirst || plan.Phase == VolumePhase.FailingOver || plan.State == VolumeState.PrimaryLost));
        if (consumersWentFirst)
        {
            return await ChangeConsumersAsync(request, decision, plan.Consumers.Change!, token);
        }

        if (!hasActions)
        {
            return decision.WithoutActions() with
            {
                RequeueAfter = Requeue.After(plan, decision.Input, agents, Remaining(plan)),
                IsDeleted = plan.Actions.Count == 0 && IsDone(plan),
            };
        }

        return await RunActionsAsync(request, decision, plan, token);
    }

    private static IEnumerable<string> KnownNodes(ReconcileRequest request)
    {
        string[] named = request.Volume.Status is { } last
            ? [last.CurrentPrimary, last.CurrentSecondary, .. last.OtherSecondaries?.Select(copy => copy.Node) ?? []]
            : [];
        return named.Where(n => n.Length > 0).Concat(request.Holders);
    }

    private VolumeInput ToInput(ReconcileRequest request, VolumeObservation seen)
    {
        VolumeStatus? primary = seen.Record is { } record ? seen.StatusOf(record.Primary) : null;
        VerifyStatus? verify = VerifySchedule.WithoutFutureEnd(
            VolumeStatusBuilder.Verify(request.Volume.Status?.Verify, primary, time.GetUtcNow()), request.Volume.Status?.Verify,
            time.GetUtcNow());
        return new VolumeInput(uid, request.Volume.Spec, seen.Record, seen.Replicas, request)
        {
            Metadata = request.Volume.Metadata,
            PrimaryNodeBefore = request.Volume.Status?.ObservedPrimaryNode,
            PrimaryChosenAtRevision = request.Volume.Status?.PrimaryChosenAtRevision,
            TargetPrimaryBefore =
                request.Volume.Status is { } last && last.TargetPrimary != last.CurrentPrimary ? last.TargetPrimary : null,
            DiskSizeBefore = request.Volume.Status?.Size,
            DeadNodeGrace = options.DeadNodeGrace,
            HighestRevision = observer.HighestRevision,
            Fronts = observer.Timers.WithUnusedTimes(seen.Fronts, request.Pods),
            Use = request.Intent.Delete ? request.Use with { HasGuest = guest.Update(HasGuest(seen)) } : request.Use,
            Stalls = observer.Stalls,
            FailedAttempts = attempts.Update(seen.Record, seen.Replicas),
            NewestRecord = observer.NewestRecord,
            IsRecordConfirmed = observer.IsRecordConfirmed,
            TrustedNodes = ReportTrust.Parse(
                request.Volume.Metadata.Annotations?.GetValueOrDefault(ReportTrust.Annotation), observer.NewestRecord),
            Verify = verify,
            DifferedBefore = request.Volume.Status?.Conditions.FirstOrDefault(c => c.Type == ConditionType.CopiesDiffered),
            Damage = damage.Update(primary, seen.SecondaryReports, verify),
            Now = time.GetUtcNow(),
            ObservedSince = time.GetUtcNow() - time.GetElapsedTime(observedSince),
        };
    }

    /// <summary>The connections of consumers count as those of guests. A stranger's report must not hold a deletion for ever.</summary>
    private bool HasGuest(VolumeObservation seen) =>
        (seen.Record ?? observer.NewestRecord) is { Consumers.Count: 0 } record
        && seen.Agents.GetValueOrDefault(record.Primary) is { Answers: true, Volume.GuestConnections: > 0 };

    private bool NeedsFreshReports(VolumePlan plan)
    {
        // The record may only seem lost because the cache lags. Also, an agent may have changed the record after its last report.
        if (plan.State == VolumeState.RecordLost)
        {
            return plan.Actions is [.., VolumeAction.FindReplica] || !BacksOff(plan);
        }

        // Without notifications, every observation is a poll.
        if (!agents.AnnouncesChanges)
        {
            return false;
        }

        // Only a checkpoint and a verify are safe on old reports.
        if (plan.Actions.Any(a => a is not (VolumeAction.Checkpoint or VolumeAction.Verify)))
        {
            return !BacksOff(plan);
        }

        // A missed notification must not make the volume wait forever.
        return !plan.IsSteady && time.GetElapsedTime(polledAt) >= PollInterval;
    }

    /// <summary>
    /// The compare-and-swap and the agents check a step against the record only. That protects nothing if the step was chosen from reports
    /// that are older than this record. So a step that cannot be undone needs the same record before and after the reports.
    /// </summary>
    private static bool MayUseOutdatedReports(VolumePlan plan, VolumeObservation seen) =>
        seen.HasNewRecord && plan.Deletion is null
        && plan.Actions.Any(a => a is VolumeAction.ReplaceRecord or VolumeAction.Promote or VolumeAction.DeleteReplica);

    private string Message(VolumePlan plan) =>
        lastFailure is null ? plan.Message : $"{plan.Message}. The last attempt failed: {lastFailure}";

    private async Task<VolumeOutcome> ChangeConsumersAsync(
        ReconcileRequest request, ReconcileDecision decision, VolumeAction.ReplaceRecord change, CancellationToken token)
    {
        ActionOutcome outcome = await new ActionExecutor(uid, request.Volume, options, agents, store).DoAsync(change, decision.Seen, token);
        if (outcome.Written is { } written)
        {
            observer.Remember(written);
        }

        return decision.WithoutActions() with
        {
            Events = [decision.StateEvent, new(outcome.Done ? change.GetType().Name : "Failed", outcome.Message, !outcome.Done)],
            Worked = outcome.Done,
            ChangedConsumers = outcome.Done,
            RequeueAfter = outcome.Done ? VolumePlanner.BusyRecheck : VolumePlanner.IdleRecheck,
        };
    }

    /// <summary>Does not wait for the reply, so that a hung primary delays no failover. The call has a short deadline.</summary>
    private void RemindIfDue(VolumeAction? reminder, ReconcileRequest request, ReconcileDecision decision, CancellationToken token)
    {
        if (reminder is not null && time.GetElapsedTime(remindedAt) >= ReminderInterval)
        {
            remindedAt = time.GetTimestamp();
            _ = AbandonedAsync(ExecutorFor(request, decision).DoAsync(reminder, decision.Seen, token), "the reconcile was cancelled");
        }
    }

    private ActionExecutor ExecutorFor(ReconcileRequest request, ReconcileDecision decision) =>
        new(uid, request.Volume with { Spec = decision.Input.SpecWithDiskSize }, options, agents, store);

    private async Task<VolumeOutcome> RunActionsAsync(
        ReconcileRequest request, ReconcileDecision decision, VolumePlan plan, CancellationToken token)
    {
        ActionExecutor executor = ExecutorFor(request, decision);
        List<VolumeEvent> events = [decision.StateEvent];
        List<SettledRequest> settled = [.. decision.Settled];
        List<string> deleted = [];
        string? failure = null;
        if (plan.FollowsConsumer)
        {
            observer.Timers.NoteFollowAttempt(decision.Input.Record!.Consumers[0]);
        }

        foreach (VolumeAction action in plan.Actions)
        {
            bool isIndependent = action is VolumeAction.FindReplica || (plan.Deletion is not null && action is VolumeAction.DeleteReplica);
            if (failure is not null && !isIndependent)
            {
                // A deletion or a search tries every node. Any other plan stops at its first failure.
                break;
            }

            if (IsForcedPlanTooOld(plan, action, decision.Seen) || DiscardsOldRollback(plan, action, decision.Seen))
            {
                break;
            }

            ActionOutcome outcome = await DoWhileAnsweringAsync(executor, action, request, decision, token);
            attempts.Note(action);
            events.Add(
                !outcome.Done ? new("Failed", outcome.Message, IsWarning: true)
                : outcome.IsSetAside ? new(VolumeEvent.ReplicaSetAside, outcome.Message, IsWarning: true)
                : new(action.GetType().Name, outcome.Message));
            bool isAutomatic = plan.State == VolumeState.Rebuilding && request.Intent.Resync is null;
            settled.AddRange(!isAutomatic && RequestResults.Evaluate(plan, action, outcome) is { } judged ? [judged] : []);
            if (outcome.Written is { } written)
            {
                observer.Remember(written);
            }

            if (outcome.Done)
            {
                deleted.AddRange(action is VolumeAction.DeleteReplica delete ? [delete.Node] : []);
                continue;
            }

            if (action is VolumeAction.ReplaceRecord change && change.Next.RollbackTerm > change.Expected.RollbackTerm)
            {
                observer.Timers.NoteFailedRollback();
            }

            failure ??= outcome.Message;
            observer.NoteIfRejected(action, outcome);
            foreach (VolumeAction back in AfterFailure(plan, action))
            {
                ActionOutcome undone = await DoWhileAnsweringAsync(executor, back, request, decision, token);
                observer.NoteIfRejected(back, undone);
                events.Add(new(undone.Done ? back.GetType().Name : "Failed", undone.Message, !undone.Done));
            }
        }

        observer.Timers.NoteAttempt(plan.State);
        if (failure is null)
        {
            Succeeded(plan);
            return new(plan, decision.Status, decision.Seen, events, settled, Worked: true, VolumePlanner.BusyRecheck)
            {
                Deleted = deleted,
                IsDeleted = IsDone(plan),
            };
        }

        Failed(plan, failure, WaitsForFollower(plan, decision.Input));
        ReplicatedVolumeStatus status = decision.Status with { Message = Message(plan) };
        return new(plan, status, decision.Seen, events, settled, Worked: false, Remaining(plan) ?? Pauses.First) { Deleted = deleted };
    }

    /// <summary>A degraded primary may have recovered since the observation. Its writes do not change the record.</summary>
    private bool IsForcedPlanTooOld(VolumePlan plan, VolumeAction next, VolumeObservation seen) =>
        next is VolumeAction.ReplaceRecord or VolumeAction.CreateRecord
        && plan.Actions.Any(action => action is VolumeAction.CheckCandidate { AcceptDataLoss: true })
        && time.GetElapsedTime(seen.StartedAt) > ForcedPlanLifetime;

    /// <summary>
    /// The primary may have recovered since the observation, and its checkpoint has aged. The next plan checks both again. So that a slow
    /// control plane still fails over, the plan after a discarded one may take one of the two steps.
    /// </summary>
    private bool DiscardsOldRollback(VolumePlan plan, VolumeAction next, VolumeObservation seen)
    {
        if (next is not (VolumeAction.ReplaceRecord or VolumeAction.Promote) || plan.State == VolumeState.RecordLost
            || plan.Actions is not [.., VolumeAction.Promote { RecoveryPoint: RecoveryPoint.LastCheckpoint }])
        {
            return false;
        }

        hasDiscardedRollback = !hasDiscardedRollback && time.GetElapsedTime(seen.StartedAt) > RollbackPlanLifetime;
        return hasDiscardedRollback;
    }

    private static IEnumerable<VolumeAction> AfterFailure(VolumePlan plan, VolumeAction failed)
    {
        bool isRefusal = failed is VolumeAction.CheckCandidate or VolumeAction.StartSecondary || plan.State == VolumeState.PrimaryLost;
        IEnumerable<VolumeAction> actions = isRefusal ? plan.IfRefused : [];
        return plan.DueCheckpoint is { } due && failed == plan.Actions[0] && failed is not VolumeAction.Checkpoint
            ? actions.Append(due)
            : actions;
    }

    private static bool IsDone(VolumePlan plan) => plan.Deletion is { } deletion && !deletion.Waiting.Any();

    /// <summary>
    /// Cancels the call if a failover or a reopen may be due: its agent or pool is unavailable for the heartbeat timeout, or the primary
    /// reports a fault that the plan did not know. Also cancels a call that waits for a record that only the next reconcile can repair,
    /// or that the primary cannot write.
    /// </summary>
    private async Task<ActionOutcome> DoWhileAnsweringAsync(
        ActionExecutor executor, VolumeAction action, ReconcileRequest request, ReconcileDecision decision, CancellationToken token)
    {
        (VolumeObservation seen, ReplicatedVolumeSpec spec) = (decision.Seen, request.Volume.Spec);
        if (action is VolumeAction.Checkpoint)
        {
            observer.CheckpointTried();
        }
        else if (action is VolumeAction.PreparePrimary open)
        {
            observer.OpenTried(open.Node);
        }

        using CancellationTokenSource call = CancellationTokenSource.CreateLinkedTokenSource(token);
        TimeSpan timeout = spec.Failover.HeartbeatTimeout.Value;
        long start = time.GetTimestamp();
        long recordReadAt = start, servedAt = start;
        Task<ActionOutcome> work = executor.DoAsync(action, seen, call.Token);
        while (await Task.WhenAny(work, Task.Delay(SilenceCheck, time, token)) != work && ActionExecutor.NodeOf(action) is { } node)
        {
            IReadOnlyList<ObservedReplica> now = await observer.ObserveDuringCallAsync(node, spec.StoragePool, seen, token);
            ObservedReplica called = now.Single(r => r.Node == node);
            bool isNewFault = node == seen.Record?.Primary && called is { State: ReplicaState.Faulted, IsClosing: false }
                && seen.StatusOf(node) is { State: not ReplicaState.Faulted };

            // A resync from a pool that already fails gets the whole timeout. It may save the only current copy.
            bool isPoolHung = called.PoolFailingFor > timeout && time.GetElapsedTime(start) > timeout;
            if (isNewFault || isPoolHung || called.SilentFor > timeout)
            {
                await call.CancelAsync();
                return await AbandonedAsync(
                    work, isNewFault ? $"{node} cannot serve: {called.Error}" : $"{node} does not answer, or its pool hangs");
            }

            // The primary may have returned since the plan.
            if (seen.Record is { } record && now.FirstOrDefault(r => r.Node == record.Primary) is { } primary)
            {
                // A slow copy must not delay the failover to another one.
                bool hasFailedSince = (primary.SilentFor > timeout && primary.SilentFor - timeout < time.GetElapsedTime(start))
                    || (primary is { State: ReplicaState.Faulted, IsClosing: false }
                        && seen.StatusOf(primary.Node) is { State: not ReplicaState.Faulted });
                if (hasFailedSince && action is not VolumeAction.Promote && record.ReplicatesTo(node)
                    && record.Candidates.Any(other => other != node))
                {
                    await call.CancelAsync();
                    return await AbandonedAsync(work, $"the primary on {primary.Node} has failed during the call");
                }

                IEnumerable<VolumeAction?> reminders =
                    now.Where(r => record.IsInSync(r.Node)).Select(secondary => FailoverSteps.ReminderFor(record, primary, secondary));
                RemindIfDue(reminders.FirstOrDefault(reminder => reminder is not null), request, decision, token);
            }

            if (action is not (VolumeAction.StartPrimary or VolumeAction.AttachSecondary or VolumeAction.DetachSecondary))
            {
                continue;
            }

            servedAt = called is { Suspended: true, AwaitsSecondary: false } ? servedAt : time.GetTimestamp();
            if (time.GetElapsedTime(servedAt) >= HeldCallTimeout)
            {
                await call.CancelAsync();
                return await AbandonedAsync(work, $"{node} holds all I/O: {called.SuspendedReason}");
            }

            if (time.GetElapsedTime(recordReadAt) >= RecordCheck)
            {
                recordReadAt = time.GetTimestamp();
                if (await observer.IsRecordOlderAsync(called.RecordRevision, token))
                {
                    await call.CancelAsync();
                    return await AbandonedAsync(work, "the record was lost or restored during the call");
                }
            }
        }

        return await work;
    }

    private static async Task<ActionOutcome> AbandonedAsync(Task<ActionOutcome> work, string reason)
    {
        try
        {
            return await work;
        }
        catch (Exception e) when (e is OperationCanceledException or Grpc.Core.RpcException)
        {
            return ActionOutcome.Failure(reason);
        }
    }

    /// <summary>The secondary VM stands still from its takeover until the next attempt. The agent limits the whole wait.</summary>
    private static bool WaitsForFollower(VolumePlan plan, VolumeInput input) =>
        plan.Actions is [VolumeAction.Promote promote] && input.Replica(promote.Node) is { IsFollowed: true };

    /// <summary>
    /// Actions that succeed without changing the plan are repeated only after a pause. The first repeat is immediate, because a report may
    /// have been late. A checkpoint always has an effect, and has its own schedule.
    /// </summary>
    private void Succeeded(VolumePlan plan)
    {
        backoff = lastDone is null ? null : (lastDone, VolumePlanner.IdleRecheck, time.GetTimestamp());
        lastDone = plan.Actions.Any(a => a is VolumeAction.Checkpoint) ? null : Text(plan);
        lastFailure = null;
    }

    private void Failed(VolumePlan plan, string message, bool retriesSoon)
    {
        TimeSpan wait = retriesSoon ? VolumePlanner.BusyRecheck
            : backoff is { } last && last.Actions == Text(plan) ? Pauses.After(last.Wait)
            : Pauses.First;
        backoff = (Text(plan), wait, time.GetTimestamp());
        (lastFailure, lastDone) = (message, null);
    }

    private bool BacksOff(VolumePlan plan) => Remaining(plan) is not null;

    private TimeSpan? Remaining(VolumePlan plan) =>
        backoff is { } last && last.Actions == Text(plan) && last.Wait - time.GetElapsedTime(last.Since) is var left && left > TimeSpan.Zero
            ? left
            : null;

    private static string Text(VolumePlan plan) => string.Join(';', plan.Actions);
}
