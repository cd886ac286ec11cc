using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Events;
using Colo.Operator.Metrics;
using Colo.Operator.Quiesce;
using Colo.Operator.Requests;
using Colo.Operator.Status;

namespace Colo.Operator.Volumes;

/// <summary>
/// One round of one volume: what is there (informers, agents, record), what is wanted (spec, annotations, cordons), then the driver's round,
/// with the finalizers and the status before its side effects and the answers to people after them. Keeps nothing that its death would lose.
/// </summary>
internal sealed class VolumeWorker(
    ClusterWatch cluster,
    NodeInventory nodes,
    VolumeSessions sessions,
    StatusPublisher publisher,
    VolumeTeardown teardown,
    RequestHandler desk,
    QuiescedCheckpoint quiesce,
    EventReporter report,
    UnreachableAgents unreachable,
    WaitingLimit limit,
    VolumeEventSender notices,
    VolumeMetrics metrics,
    ILogger<VolumeWorker> log) : IReconciler
{
    private static readonly TimeSpan Soon = TimeSpan.FromMilliseconds(50);

    /// <summary>Doubled each time that a volume is postponed.</summary>
    private static readonly TimeSpan FirstRetryDelay = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan LongestRetryDelay = TimeSpan.FromSeconds(2);

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (cluster.Volume(key) is not { } informed)
        {
            sessions.Forget(key);
            metrics.Forget(key);
            return ReconcileResult.Done;
        }

        VolumeSession session = sessions.Of(informed);
        session.Begin(informed);
        if (session.Volume.IsBeingDeleted && session.Volume.Metadata.Finalizers?.Any(VolumeFinalizers.IsOurs) != true)
        {
            return ReconcileResult.Done;
        }

        try
        {
            return await WorkAsync(session, token);
        }
        catch (ReconcileOutdatedException)
        {
            return ReconcileResult.After(Soon);
        }
        catch (TooManyWaitingException e)
        {
            if (session.RetryDelay == TimeSpan.Zero)
            {
                log.Postponed(key.ToString(), e.Message);
            }

            session.RetryDelay = session.RetryDelay == TimeSpan.Zero ? FirstRetryDelay : session.RetryDelay * 2 < LongestRetryDelay ? session.RetryDelay * 2 : LongestRetryDelay;
            return ReconcileResult.After(session.RetryDelay);
        }
    }

    private async Task<ReconcileResult> WorkAsync(VolumeSession session, CancellationToken token)
    {
        VolumeRequests requests = desk.Read(session);
        using WaitingLimit.Place place = limit.Open();

        // Ends before the place is given back: a guest may take long to thaw.
        await using QuiescedCheckpoint.Window window = quiesce.Open(session.Volume);
        session.Record.Begin(VolumeRecordObject.FromCache(session.Uid, session.Volume.Value.Status));
        VolumeOutcome round = await session.Driver.ReconcileAsync(
            new ReconcileRequest(session.Volume.Value, requests.ToIntent(session.Volume.IsBeingDeleted))
            {
                Holders = VolumeFinalizers.NodesOf(session.Volume.Metadata.Finalizers, cluster.KnownNodes.Concat(NamedIn(session.Volume.Value.Status))),
                Candidates = nodes.Facts(),
                Decided = (decision, t) => PrepareAsync(session, decision, window, place, t),
            },
            token);
        return await FinishAsync(session, requests, round, token);
    }

    /// <summary>Before the first side effect of a round: whoever deletes the volume from here on has to wait for it to be undone.</summary>
    private async Task PrepareAsync(VolumeSession session, ReconcileDecision decision, QuiescedCheckpoint.Window window, WaitingLimit.Place place, CancellationToken token)
    {
        if (place.TryTake(decision.Plan, session.Volume.Key.Namespace) is { } busy)
        {
            throw new TooManyWaitingException(busy);
        }

        session.RetryDelay = TimeSpan.Zero;
        if (!nodes.TryPromise(session.Uid, session.Volume.Value.Spec, decision.Plan.NewCopies))
        {
            throw new ReconcileOutdatedException("other volumes have taken the room");
        }

        bool acts = decision.Plan.Actions.Count > 0;
        if (acts && !session.Volume.IsBeingDeleted && !await teardown.HoldAsync(session, decision.Nodes, token))
        {
            throw new ReconcileOutdatedException("it is being deleted");
        }

        metrics.Follow(session, decision);
        if (decision.Plan.Situation == VolumeSituation.TakingOver)
        {
            // The record before the status: a takeover is as late as it may be already, and who dies here has begun it.
            session.IsSwitchingOver = false;
            notices.Tell(session.Volume, new(NoticeReason.FailingOver, decision.Plan.Message, IsWarning: true));
            return;
        }

        bool published = await publisher.PublishAsync(session, Complete(session, decision.Status, decision.Plan, decision.Seen), decision.Plan, token);

        // A promotion does not wait for its status to be told.
        if (!published && acts && decision.Plan.Phase != VolumePhase.FailingOver)
        {
            throw new ReconcileOutdatedException("the volume changed meanwhile");
        }

        await window.FreezeForAsync(decision.Plan, token);
    }

    private async Task<ReconcileResult> FinishAsync(VolumeSession session, VolumeRequests requests, VolumeOutcome round, CancellationToken token)
    {
        report.Tell(session, round);
        await teardown.LetGoAsync(session, round, token);
        if (session.Volume.IsBeingDeleted)
        {
            return ReconcileResult.After(round.RequeueAfter);
        }

        IReadOnlyList<JudgedRequest> judged = desk.Judge(session, requests, round.Settled);
        if (round.Plan is null || judged.Count > 0 || (round.Plan.Situation == VolumeSituation.TakingOver && !round.Worked))
        {
            ReplicatedVolumeStatus status = desk.Note(Complete(session, round.Status, round.Plan, round.Seen), judged);
            bool published = await publisher.PublishAsync(session, status, round.Plan, token);
            if (published)
            {
                await desk.CloseAsync(session, judged, token);
            }
            else
            {
                RequestHandler.Keep(session, judged);
            }

            return ReconcileResult.After(judged.Count > 0 ? Soon : round.RequeueAfter);
        }

        // What is asked of an unready volume is judged again before it is refused.
        TimeSpan next = session.Waiting is not null && round.RequeueAfter > RequestHandler.LookAgain ? RequestHandler.LookAgain : round.RequeueAfter;
        return ReconcileResult.After(next);
    }

    private static IEnumerable<string> NamedIn(ReplicatedVolumeStatus? status) =>
        status is null ? [] : status.Replicas.Select(r => r.Node).Append(status.CurrentPrimary).Append(status.CurrentSecondary).Where(n => n.Length > 0);

    /// <summary>What the driver does not know of: the last request, and why agents cannot be reached.</summary>
    private ReplicatedVolumeStatus Complete(VolumeSession session, ReplicatedVolumeStatus status, VolumePlan? plan, VolumeObservation seen)
    {
        bool looksForNodes = plan?.Situation is VolumeSituation.Unplaced or VolumeSituation.Unrecorded;
        return unreachable.Note(status, looksForNodes ? cluster.Agents.Nodes : seen.Sights.Keys) with { LastRequest = session.Before.LastRequest };
    }
}

/// <summary>What the round was decided on is no longer so: decide again.</summary>
internal sealed class ReconcileOutdatedException(string message) : Exception(message);

/// <summary>Too many other volumes wait for the same party.</summary>
/// <param name="party">A node, or volumes of a namespace.</param>
internal sealed class TooManyWaitingException(string party) : Exception(party);
