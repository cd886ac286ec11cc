using Colo.Contracts;
using static Colo.Blocks.Invariant;

namespace Colo.Control;

/// <summary>What must hold before each action. The reconciler checks a whole plan before it runs the first one.</summary>
internal static class ActionRules
{
    public static void Check(VolumeInput input, VolumePlan plan)
    {
        if (plan.Consumers.Change is { } change)
        {
            RecordRules.CheckConsumers(input, change);
        }

        CheckSequence(input, plan, plan.Actions);

        // These run only if the record has stayed as it is.
        VolumeAction?[] others = [.. plan.IfRefused, plan.DueCheckpoint, plan.Reminder];
        CheckSequence(input, plan, [.. others.OfType<VolumeAction>()]);
    }

    private static void CheckSequence(VolumeInput input, VolumePlan plan, IReadOnlyList<VolumeAction> actions)
    {
        // An action runs only if all earlier ones have succeeded. So this is the stored record at its time.
        VolumeRecord? record = input.Record;
        foreach ((int index, VolumeAction action) in actions.Index())
        {
            switch (action)
            {
                case VolumeAction.CreateRecord create:
                    Assert(record is null, "a record is created only if there is none");
                    RecordRules.Check(input, plan, record = create.Record);
                    break;
                case VolumeAction.ReplaceRecord replace:
                    Assert(replace.Expected == input.Record && record == input.Record, "a plan changes only the record that it has seen");
                    RecordRules.Check(input, plan, record = replace.Next);
                    break;
                case VolumeAction.DeleteRecord:
                    CheckVolumeDeletion(input, plan);
                    Assert(index == actions.Count - 1 && !plan.Deletion!.Waiting.Any(), "the record is deleted after all copies");
                    break;
                case VolumeAction.DeleteReplica { Record: null }:
                    CheckVolumeDeletion(input, plan);
                    break;
                case VolumeAction.DeleteReplica delete:
                    Assert(delete.Record == record && plan.State != VolumeState.RecordLost, "a copy is deleted only under a valid record");
                    CheckCopyDeletion(input, delete.Record, delete);
                    break;
                case VolumeAction.CheckCandidate check:
                    Assert(check.Term > (record?.Term ?? 0), "a candidate is checked for a term that has not begun");
                    Assert(
                        !check.AcceptDataLoss || (input.Intent.Failover is { AcceptDataLoss: true } asked && asked.ForceUid == input.Uid),
                        "only a user accepts the loss of writes, by the volume's UID");
                    break;
                case VolumeAction.StartSecondary { WithoutResync: true } start:
                    Assert(
                        actions.ElementAtOrDefault(index + 1) is VolumeAction.AgentCall next and (VolumeAction.CheckCandidate
                            or VolumeAction.Promote) && next.Node == start.Node,
                        "a secondary starts without a resync only to take over");
                    break;
                case VolumeAction.PrimaryCall call:
                    Assert(record?.Primary == call.Node && record.Term == call.Term, "the record names a primary and its term first");
                    CheckPrimaryCall(input, record, call, actions.Take(index));
                    break;
                case VolumeAction.PrepareSecondary prepare:
                    CheckSecondary(input, record, prepare);
                    break;
                case VolumeAction.Grow grow:
                    Assert(record is not null && input.Replica(grow.Node)?.MustGrowFor(record) == true, "the record has a new size first");
                    break;
            }
        }
    }

    private static void CheckPrimaryCall(
        VolumeInput input, VolumeRecord record, VolumeAction.PrimaryCall call, IEnumerable<VolumeAction> earlier)
    {
        bool isOutdated = input.Observed(call.Node).IsAgentOutdated;
        switch (call)
        {
            case VolumeAction.PreparePrimary prepare:
                Assert(prepare.MustExist || !record.MayHoldData, "a primary that may hold data is never created empty");
                break;
            case VolumeAction.StartPrimary or VolumeAction.AttachSecondary:
                string peer = (call as VolumeAction.StartPrimary)?.SecondaryNode ?? ((VolumeAction.AttachSecondary)call).SecondaryNode;
                bool mayBeFurther = record.Candidates.Count > 0 && record.ReplicatesTo(peer);
                Assert(peer == record.Secondary || mayBeFurther, "a primary attaches only a recorded secondary, and the first one first");
                Assert(!mayBeFurther || record.IsInSync(peer) || !isOutdated, "an outdated agent gets no further peer");
                break;
            case VolumeAction.DetachSecondary detach:
                Assert(detach.SecondaryNode.Length == 0 || !isOutdated, "an outdated agent cannot detach one secondary of several");
                break;
            case VolumeAction.HoldWrites:
                Assert(record.Candidates.Count > 0, "a primary stops serving only for a secondary in sync");
                Assert(
                    earlier.Any(action => action is VolumeAction.CheckCandidate check && record.IsInSync(check.Node)),
                    "a primary stops serving only after its successor has proved that it can serve");
                break;
            case VolumeAction.Promote { WaitForSecondary: true } promote:
                Assert(
                    promote.RecoveryPoint == RecoveryPoint.LatestWrite && record.SecondaryState == SecondaryState.InSync,
                    "a switchover keeps every write, and both copies stay in sync");
                break;
            case VolumeAction.Fill:
                Assert(record.AwaitsFirstFill, "no source is copied into a disk that a guest has used");
                Assert(record.Fill!.Source == input.Spec.Source.Id, "the record names a source before it is copied");
                break;
            case VolumeAction.Revert revert:
                Assert(record.AwaitsRevert && revert.Round == record.Fill, "the record names a revert before the disk is overwritten");
                Assert(
                    revert.Round.Backup is null
                        ? revert.Backup is null
                        : input.SourceSnapshot is { } source && source.Round == revert.Round.Round
                            && source.IsUnneeded == revert.Backup is null,
                    "a round ends with the content that the record names");
                break;
        }
    }

    private static void CheckSecondary(VolumeInput input, VolumeRecord? record, VolumeAction.PrepareSecondary prepare)
    {
        Assert(
            record?.ReplicatesTo(prepare.Node) == true && (record.Term, record.Primary) == (prepare.Term, prepare.PrimaryNode),
            "a node becomes a secondary only in the term and for the primary that the record names");
        Assert(
            !record.IsInSync(prepare.Node) || prepare.MustExist || input.Replica(prepare.Node) is { State: not ReplicaState.Absent },
            "a secondary in sync is never created empty");
    }

    private static void CheckCopyDeletion(VolumeInput input, VolumeRecord record, VolumeAction.DeleteReplica delete)
    {
        (ObservedReplica? primary, ObservedReplica? copy) = (input.Replica(record.Primary), input.Replica(delete.Node));
        Assert(delete.Node != record.Primary, "the primary's copy is deleted only with its volume");
        Assert(!record.IsInSync(delete.Node), "a secondary in sync is never deleted");
        Assert(primary is { Serves: true } && primary.IsPrimaryOf(record.Term), "a copy is deleted only while the primary serves");
        if (copy is not null && !FillRecovery.IsAbandoned(record, copy))
        {
            Assert(delete.MayHaveOwnWrites || Rebuild.Descends(primary, copy), "a copy with writes that the primary lacks is set aside");
            Assert(record.ReplicatesTo(delete.Node) || !copy.HasSnapshots, "a former copy is deleted only when it has no snapshot left");
        }
    }

    private static void CheckVolumeDeletion(VolumeInput input, VolumePlan plan)
    {
        Assert(input.Intent.Delete && plan.Deletion is not null, "a volume's data is deleted only on request");
        VolumeUse use = input.Use with { PodNodes = [.. plan.Consumers.Consumers.Select(consumer => consumer.Node)] };
        Assert(use.AgainstDeletion is null, "a volume's data is deleted only when nothing uses it");
    }
}
