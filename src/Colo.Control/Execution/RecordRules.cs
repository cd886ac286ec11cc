using Colo.Contracts;
using static Colo.Blocks.Invariant;

namespace Colo.Control;

/// <summary>The changes that the control plane may make to a volume's record. Pure functions that throw on any other.</summary>
/// <remarks>The stored record may be restored or edited. So each rule is about the change, and none about the stored values.</remarks>
internal static class RecordRules
{
    /// <param name="next">Replaces the record of <paramref name="input"/>, or is the first one.</param>
    public static void Check(VolumeInput input, VolumePlan plan, VolumeRecord next)
    {
        Assert(next.Uid == input.Uid, "a record stays with its volume");
        if (plan.State == VolumeState.RecordLost)
        {
            CheckRebuild(input, plan, next);
        }
        else if (input.Record is not { } former)
        {
            Assert(input.NewestRecord is null && input.Holders.Count == 0, "a volume that had a record gets no new one");
            Assert(input.Nodes.All(node => !node.Answers || node.State == ReplicaState.Absent), "a volume with a copy gets no new record");
            Assert(!next.MayHoldData && next.Consumers.Count == 0, "the first record claims no data and grants no access");
        }
        else
        {
            CheckChange(input, plan, former, next);
        }

        if (input.Record is { } stored)
        {
            Assert(next.Term >= stored.Term, "the term never falls");
            Assert(next.MinSizeBytes >= stored.MinSizeBytes, "the recorded size never falls");
            CheckFillProgress(stored.Fill, next.Fill);
        }
    }

    public static void CheckConsumers(VolumeInput input, VolumeAction.ReplaceRecord change)
    {
        (VolumeRecord former, VolumeRecord next) = (change.Expected, change.Next);
        Assert(former == input.Record && former == input.KnownRecord, "consumers change only in the newest known record");
        Assert(next with { Consumers = former.Consumers } == former, "a change of the consumers changes nothing else");
        foreach (VolumeConsumer granted in next.Consumers.Except(former.Consumers))
        {
            Assert(granted.Token == former.Revision + 1, "the token of a grant is the revision that records it");
            Assert(!input.Intent.Delete, "a volume that is being deleted gets no new consumer");
            Assert(input.Pods.GetValueOrDefault(granted.Node)?.HasPod == true, "only a node with a pod for the volume gets a grant");
            Assert(next.Consumers.All(other => other == granted || Answers(other)), "a node shares the volume only with one that answers");
        }

        foreach (VolumeConsumer revoked in former.Consumers.Except(next.Consumers))
        {
            bool isInUse = input.Fronts.Any(front => front.Node == revoked.Node && front.Answers && front.Uses(revoked));
            Assert(
                !isInUse || input.Intent.Delete || input.Pods.GetValueOrDefault(revoked.Node) is { IsAbandoned: true },
                "a consumer that answers and uses the volume keeps its grant");
        }

        bool Answers(VolumeConsumer consumer) => input.Fronts.Any(front => front.Node == consumer.Node && front.Answers);
    }

    private static void CheckRebuild(VolumeInput input, VolumePlan plan, VolumeRecord next)
    {
        Assert(
            next.Revision > input.HighestRevision && next.Revision > (input.Record?.Revision ?? 0),
            "a rebuilt record continues above every revision that was seen");
        Assert(next.Term >= (input.NewestRecord?.Term ?? 0), "a rebuilt record continues at the newest known term");
        Assert(next.Consumers.All(consumer => consumer.Token < next.Revision), "no later grant can repeat a token of a rebuilt record");
        if (IsForced(plan))
        {
            Assert(next.RollbackTerm == next.Term && next.Consumers.Count == 0, "no guest or consumer continues after a forced rebuild");
            Assert(next.SecondaryState != SecondaryState.InSync, "no secondary is in sync after a forced rebuild");
        }
    }

    private static void CheckChange(VolumeInput input, VolumePlan plan, VolumeRecord former, VolumeRecord next)
    {
        Assert(former == input.KnownRecord, "a restored or edited record is rebuilt before any other change");
        Assert(next.RecordId == former.RecordId && next.Revision == former.Revision, "only a rebuild sets the ID or the revision");
        Assert(next.Term <= former.Term + 1, "only a rebuild skips a term");
        Assert(next.Initialized || !former.Initialized || former.AwaitsFirstFill, "a disk that a guest may have used stays initialized");
        if (next.Primary == former.Primary)
        {
            CheckSecondaries(input, former, next);
            CheckFill(input, plan, former.Fill, next.Fill);
            Assert(KeepsHistory(former, next), "the generation and the rollback term stay with the primary, and so do its consumers");
        }
        else if (next.Term == former.Term)
        {
            Assert(!former.MayHoldData && !next.MayHoldData, "the term rises with the primary, unless the volume has never held data");
        }
        else
        {
            CheckTakeover(input, plan, former, next);
        }
    }

    private static void CheckTakeover(VolumeInput input, VolumePlan plan, VolumeRecord former, VolumeRecord next)
    {
        if (former.AwaitsFirstFill && next is { MayHoldData: false, Secondary.Length: 0 })
        {
            Assert(next.Fill is { State: FillState.Pending, Bytes: 0 }, "a fill that moves to an empty disk starts at its beginning");
            return;
        }

        bool isForced = IsForced(plan);
        Assert(
            isForced || former.IsInSync(next.Primary),
            "only a secondary in sync takes over, unless a user accepts the loss");
        Assert(
            plan.Actions.TakeWhile(action => action is not VolumeAction.ReplaceRecord)
                .Any(action => action is VolumeAction.CheckCandidate check && (check.Node, check.Term) == (next.Primary, next.Term)),
            "a candidate proves that it can serve before the record names it");
        Assert(next.ReplicatesTo(former.Primary), "the former primary stays in the record as a secondary");
        Assert(
            next.Candidates.All(node => node == former.Primary || (former.IsInSync(node) && !isForced)),
            "a takeover calls no further copy InSync");
        if (isForced || plan.Actions.Any(action => action is VolumeAction.Promote { RecoveryPoint: RecoveryPoint.LastCheckpoint }))
        {
            Assert(next.RollbackTerm == next.Term, "a takeover that may discard writes records its term as a rollback");
            Assert(next.Consumers.Count == 0, "a takeover that may discard writes revokes all consumers");
            Assert(isForced || next.SecondaryState == SecondaryState.Stale, "a takeover to a checkpoint records the newer copy as Stale");
            Assert(
                isForced || input.Intent.Failover?.RecoveryPoint == RecoveryPoint.LastCheckpoint
                    || input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint,
                "a takeover returns to a checkpoint only if the spec or a request says so");
        }
        else
        {
            Assert(KeepsHistory(former, next), "a takeover that keeps every write keeps the generation and the consumers");
        }
    }

    private static void CheckSecondaries(VolumeInput input, VolumeRecord former, VolumeRecord next)
    {
        ObservedReplica? primary = input.Replica(former.Primary);

        // The exception returns to a former primary whose successor was never promoted, and so has acknowledged no write.
        bool mayReturn = primary?.IsSecondaryOf(former.Term - 1) == true && input.Intent.Failover is not null;
        Assert(
            next.Candidates.All(node => former.IsInSync(node) || (mayReturn && node == former.Secondary)), "only a primary writes InSync");
        Assert(
            next.Secondaries.All(copy => former.ReplicatesTo(copy.Node) || copy.State == SecondaryState.Syncing),
            "a new secondary is Syncing");
        foreach (SecondaryCopy removed in former.Secondaries.Where(copy => former.MayHoldData && !next.ReplicatesTo(copy.Node)))
        {
            Assert(primary is { Serves: true } && primary.IsPrimaryOf(former.Term), "a secondary leaves only while the primary serves");
            bool isPartner = Replacement.IsAttached(primary) && (primary.PeerNode == removed.Node || former.Secondaries.Count == 1);
            Assert(
                next.SecondaryState == SecondaryState.InSync || !isPartner,
                "the primary detaches its only peer before the record drops it");
            Assert(
                removed.State != SecondaryState.InSync || next.Candidates.Count >= Math.Max(input.Spec.Replicas - 1, 1),
                "a secondary in sync leaves only if the volume keeps all that it wants");
        }

        Assert(
            next.NextSecondary == former.NextSecondary || next.NextSecondary.Length == 0
                || (next.Candidates.Count > 0 && next.ReplicatesTo(next.NextSecondary) && !former.Names(next.NextSecondary)),
            "a move begins with a secondary in sync, and goes to a new node");
    }

    private static void CheckFill(VolumeInput input, VolumePlan plan, VolumeFill? former, VolumeFill? next)
    {
        if (next != former && next is { State: FillState.Complete } && input.Replica(input.Record!.Primary)?.Fill != FillState.Complete)
        {
            Assert(former is { State: FillState.Copied }, "a fill completes only after the primary has recorded the end of its copy");
            Assert(plan.HasCompleteCopies, "a fill completes only while each copy has it");
            Assert(input.RevertAwaits is null, "a revert completes only when its whole group has been reverted");
        }
    }

    private static void CheckFillProgress(VolumeFill? former, VolumeFill? next)
    {
        Assert(next == former || next?.State != FillState.Copied, "only a primary writes Copied");
        Assert(
            former is not { State: FillState.Complete, Round: >= 0 } || next?.State == FillState.Complete || next?.Round > former.Round,
            "a complete round of a fill is never repeated");
        Assert(former is not { Revert: not null, Round: > 0 } || next?.Round >= former.Round, "the round of a revert never falls");
    }

    private static bool KeepsHistory(VolumeRecord former, VolumeRecord next) =>
        (next.Content, next.RollbackTerm) == (former.Content, former.RollbackTerm) && next.Consumers.SequenceEqual(former.Consumers);

    private static bool IsForced(VolumePlan plan) => plan.Actions.Any(a => a is VolumeAction.CheckCandidate { AcceptDataLoss: true });
}
