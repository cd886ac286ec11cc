using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.DeadMounts;
using Colo.Operator.Snapshots;
using Colo.Operator.Vms.Disks;
using Colo.Operator.Volumes.Adoption;
using Colo.Operator.Volumes.Consumers;
using Colo.Operator.Volumes.Quiesce;
using Colo.Operator.Volumes.Requests;
using Colo.Operator.Volumes.Status;

namespace Colo.Operator.Volumes;

internal sealed class VolumeWorker(
    ClusterWatch cluster,
    NodeInventory nodes,
    VolumeSessions sessions,
    StatusPublisher publisher,
    FinalizerUpdater finalizers,
    RequestHandler requestHandler,
    QuiescedCheckpoint quiesce,
    EventReporter reporter,
    UnreachableAgents unreachable,
    DeadMountStatus deadMounts,
    PodChecker pods,
    DataSources sources,
    SnapshotSources snapshotSources,
    SnapshotQueues snapshotQueues,
    SnapshotGuard snapshotGuard,
    Adopter adoption,
    WorkerLimit limit,
    TimeProvider time,
    DiskGroups? groups = null) : IReconciler
{
    private static readonly TimeSpan Soon = TimeSpan.FromMilliseconds(50);

    /// <summary>A new primary usually updates the record within this time.</summary>
    private static readonly TimeSpan RecordUpdateTime = TimeSpan.FromMilliseconds(500);

    /// <summary>The status of a volume with a new primary waits at most this long for the failovers of other volumes.</summary>
    private static readonly TimeSpan LongestStatusDelay = TimeSpan.FromSeconds(30);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(2);

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        using WorkerLimit.Slot slot = limit.Open(key);
        if (cluster.Volume(key) is not { } informed)
        {
            sessions.Forget(key);
            reporter.Forget(key);
            return ReconcileResult.Done;
        }

        VolumeSession session = sessions.Of(informed, cluster.RecordBeforeRestore(informed.Uid));
        session.Begin(informed);
        if (session.Volume.IsBeingDeleted && session.Volume.Metadata.Finalizers?.Any(VolumeFinalizers.IsOurs) != true)
        {
            return ReconcileResult.Done;
        }

        // After an adoption, the next version from the informer starts a session for the adopted UID.
        if (session.Uid != session.Volume.Value.DataUid || !await adoption.SettleAsync(session, token))
        {
            return ReconcileResult.After(RetryDelay);
        }

        TimeSpan delay = await ReconcileAsync(session, slot, token);
        await adoption.AnnotateAsync(session, token);
        return ReconcileResult.After(delay) with { IsUnfinished = session.IsChangingPrimary };
    }

    private async Task<TimeSpan> ReconcileAsync(VolumeSession session, WorkerLimit.Slot slot, CancellationToken token)
    {
        // 1. Observe.
        VolumeRecord? cached = VolumeRecordObject.FromCache(session.Uid, session.Volume.Value.Status);
        VolumeRequests requests = requestHandler.Read(session, cached);
        ReconcileRequest request = ToRequest(session.Volume, requests) with
        {
            Pods = pods.Results(session.PodChecks),
            SourceVolume = await sources.OfVolumeAsync(session.Volume, token),
            SourceSecret = await sources.SecretOfAsync(session.Volume, token),
            SourceSnapshot = await snapshotSources.LocateAsync(session, token),
            UnfinishedCopy = session.Volume.IsBeingDeleted ? sources.UnfinishedCopyOf(session.Volume) : null,
        };
        session.Record.Begin(cached);
        VolumeObservation seen = await session.Reconciler.ObserveAsync(request, token);
        snapshotQueues.Notice(session.Volume.Key, seen);
        request = request with { DeletionAwaits = snapshotGuard.AwaitedByDeletion(session.Volume, seen) };

        // 2. Plan, and reserve the worker and the disk space that the plan needs. A volume that must wait for a worker polls nothing.
        if (session.Reconciler.Preview(request, seen) is { } expected && !TryTake(slot, session, expected))
        {
            return RetryDelay;
        }

        ReconcileDecision decision = await session.Reconciler.PlanAsync(request, seen, token);
        if (decision.Plan is not { } plan)
        {
            return await PublishResultAsync(session, requests, decision.WithoutActions(), token);
        }

        if (!TryTake(slot, session, plan))
        {
            return RetryDelay;
        }

        pods.Start(session.Volume, session.PodChecks, plan.Consumers);
        if (DelayOfStatus(session, plan) is { } delay)
        {
            return delay;
        }

        if (!nodes.TryReserve(session.Uid, decision.Input.SpecWithDiskSize, plan.NewCopies))
        {
            return Soon;
        }

        // 3. Ensure finalizers. From here on, a deletion waits until the side effects are undone.
        if ((plan.Actions.Count > 0 || plan.HasCompleteCopies) && !session.Volume.IsBeingDeleted
            && !await finalizers.EnsureAsync(session, decision.Nodes, token))
        {
            return Soon;
        }

        // 4. Publish the status.
        if (!await PublishStatusAsync(session, decision, plan, token))
        {
            return Soon;
        }

        if (plan.GrowsToBytes is { } sizeBytes && !nodes.TryReserveGrowth(decision.Input, sizeBytes))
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
            // A released copy is not reported, and refuses its deletion while it has snapshots.
            snapshotQueues.Volumes.Add(session.Volume.Key);
        }

        session.OpenedAt =
            plan.State is VolumeState.TakingOver or VolumeState.PrimaryUnprepared && outcome.Worked ? time.GetTimestamp() : null;
        if (plan.IsSteady || (plan.Actions.Count > 0 && !outcome.Worked))
        {
            session.WaitingSince = null;
        }

        if (plan.GrowsToBytes is not null && !outcome.Worked)
        {
            nodes.CancelGrowth(session.Uid);
        }

        // 6. Publish the result.
        return await PublishResultAsync(session, requests, outcome, token);
    }

    private ReconcileRequest ToRequest(Resource<ReplicatedVolume> volume, VolumeRequests requests) =>
        new(volume.Value, requests.ToIntent(volume.IsBeingDeleted && !DeletionGuard.Holds(volume)))
        {
            Holders = VolumeFinalizers.NodesOf(
                volume.Metadata.Finalizers, [.. cluster.KnownNodes, .. NamedIn(volume.Value.Status), .. adoption.AwaitedNodesOf(volume)]),
            Candidates = nodes.Facts(),
            Group = groups?.Of(volume.Key),
            Vm = groups?.OwnerOf(volume.Key)?.Metadata.Name,
            UnheardNodes = cluster.UnheardNodesFor(volume.Uid),
        };

    /// <summary>
    /// Guests wait for updates of the record, so these go first. A write of the status would make the API server repeat the new primary's
    /// update, and would take its time from other failovers.
    /// </summary>
    private TimeSpan? DelayOfStatus(VolumeSession session, VolumePlan plan)
    {
        if (plan.Actions.Count > 0 || session.OpenedAt is not { } opened)
        {
            return null;
        }

        TimeSpan age = time.GetElapsedTime(opened);
        return plan switch
        {
            { State: VolumeState.PrimaryWaiting } when age < RecordUpdateTime => RecordUpdateTime - age,
            { State: VolumeState.PrimaryWaiting or VolumeState.SecondaryLost, Consumers.Change: null, Reminder: null }
                when age < LongestStatusDelay && limit.HasWaitingFailover => RetryDelay,
            _ => null,
        };
    }

    private bool TryTake(WorkerLimit.Slot slot, VolumeSession session, VolumePlan plan)
    {
        long since = session.WaitingSince ?? time.GetTimestamp();
        if (slot.TryTake(plan, since) is not { } busy)
        {
            return true;
        }

        if (session.WaitingSince is null)
        {
            reporter.ReportPostponed(session, busy);
        }

        session.WaitingSince = since;
        return false;
    }

    /// <returns>False: the volume may have changed since it was observed, so the plan must not run.</returns>
    private async Task<bool> PublishStatusAsync(VolumeSession session, ReconcileDecision decision, VolumePlan plan, CancellationToken token)
    {
        reporter.ReportPlan(session, plan, decision.Seen);
        if (plan.State == VolumeState.TakingOver)
        {
            // The guest is waiting, so change the record first. If the operator crashes after that, its successor completes the failover.
            session.IsSwitchingOver = false;
            return true;
        }

        bool published = await publisher.PublishAsync(session, Complete(session, decision.Status, plan, decision.Seen), plan, token);

        // A promotion continues even if its status could not be written.
        return published || plan.Actions.Count == 0 || plan.Phase == VolumePhase.FailingOver;
    }

    private async Task<TimeSpan> PublishResultAsync(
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
        if (session.Record.IsUnreachable && answers.Count == 0)
        {
            // The status would wait for the same API server, and delay the next attempt.
            return outcome.RequeueAfter;
        }

        if (outcome.Plan is null || answers.Count > 0 || (outcome.Plan.State == VolumeState.TakingOver && !outcome.Worked))
        {
            ReplicatedVolumeStatus status = Complete(session, outcome.Status, outcome.Plan, outcome.Seen);
            if (await publisher.PublishAsync(session, requestHandler.WithLastRequest(status, answers), outcome.Plan, token))
            {
                await requestHandler.CloseAsync(session, answers, token);
            }

            return answers.Count > 0 ? Soon : outcome.RequeueAfter;
        }

        // A request that cannot run yet is evaluated again before it is refused.
        return session.Pending.Values.Any(r => r.BlockedSince is not null) && outcome.RequeueAfter > RequestHandler.RecheckInterval
            ? RequestHandler.RecheckInterval
            : outcome.RequeueAfter;
    }

    private static IEnumerable<string> NamedIn(ReplicatedVolumeStatus? status) =>
        status is null
            ? []
            : status.Replicas.Select(r => r.Node).Append(status.CurrentPrimary).Append(status.CurrentSecondary).Where(n => n.Length > 0);

    private ReplicatedVolumeStatus Complete(VolumeSession session, ReplicatedVolumeStatus status, VolumePlan? plan, VolumeObservation seen)
    {
        bool looksForNodes = plan?.State is VolumeState.Unplaced or VolumeState.Unrecorded;
        status = deadMounts.WithCondition(session.Volume.Key, session.Before, status);
        status = snapshotGuard.WithCondition(session.Volume.Key, session.Before, status);
        return unreachable.Note(
            status, looksForNodes ? cluster.Agents.Nodes : seen.Agents.Keys) with { LastRequest = session.Before.LastRequest };
    }
}
