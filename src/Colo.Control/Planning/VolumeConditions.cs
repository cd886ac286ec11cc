using Colo.Contracts;

namespace Colo.Control;

public static class VolumeConditions
{
    public static VolumePhase PhaseOf(VolumeState state, VolumeRecord? record, ObservedReplica? primary)
    {
        // A volume is provisioning until it is first in sync. After that it counts as degraded.
        bool isNew = record is null or { Term: 1, Content.Length: 0, SecondaryState: SecondaryState.Syncing or SecondaryState.None };
        VolumePhase notYet = isNew ? VolumePhase.Provisioning : VolumePhase.Degraded;
        return state switch
        {
            VolumeState.Unrecorded or VolumeState.Unplaced or VolumeState.SpecInvalid => VolumePhase.Pending,
            VolumeState.Deleting => VolumePhase.Deleting,
            VolumeState.SwitchingOver or VolumeState.TakingOver or VolumeState.Promoting => VolumePhase.FailingOver,
            VolumeState.PrimaryLost or VolumeState.RecordLost => VolumePhase.Faulted,
            VolumeState.PrimarySuspect => VolumePhase.Degraded,
            VolumeState.PrimaryUnprepared or VolumeState.PrimaryWaiting => notYet,
            VolumeState.SecondaryUnprepared or VolumeState.SecondaryStopped or VolumeState.Unattached => notYet,
            VolumeState.Replacing or VolumeState.Rebuilding => notYet,
            VolumeState.SecondaryLost or VolumeState.Committing or VolumeState.LinkBroken or VolumeState.CheckpointMissing
                or VolumeState.Recopying => VolumePhase.Degraded,
            VolumeState.Syncing => VolumePhase.Syncing,
            VolumeState.Protected => primary is { Suspended: true } ? VolumePhase.Degraded : VolumePhase.Protected,
            VolumeState.SingleCopy => VolumePhase.SingleCopy,
            VolumeState.RemovingSecondary => VolumePhase.Degraded,
            _ => throw new InvalidOperationException($"state {state} has no phase"),
        };
    }

    /// <summary>Always returns all condition types, because an absent condition is ambiguous.</summary>
    public static IReadOnlyList<VolumeCondition> Of(VolumePlan plan, VolumeInput input)
    {
        ObservedReplica? primary = input.Record is { } record ? input.Replica(record.Primary) : null;
        bool serves = primary is { Answers: true, Serves: true } && primary.IsPrimaryOf(input.Record!.Term);
        bool ready = plan.Fill is null && serves && !primary!.Suspended;
        bool protectedNow = plan.Phase == VolumePhase.Protected;
        bool degraded = plan.Phase is VolumePhase.Degraded or VolumePhase.Faulted;
        bool resyncing = plan.State is VolumeState.Syncing or VolumeState.Recopying
            || (serves && primary!.Peers.Any(peer => peer.Resync is not null && peer.Node != input.Record!.NextSecondary));
        bool failingOver = plan.Phase == VolumePhase.FailingOver;
        ObservedReplica? full =
            input.Nodes.FirstOrDefault(n => n.BufferLimitBytes > 0 && n.BufferedBytes >= n.BufferLimitBytes * CheckpointSchedule.HighWater);
        string reason = (plan.Phase == VolumePhase.SingleCopy ? VolumeState.SingleCopy : plan.State).ToString();
        string? filling = plan.Fill is null || !serves ? null
            : plan.Fill.Step == FillStep.Failed ? ConditionReason.FillFailed : ConditionReason.Filling;
        UnappliedSpec? unapplied = plan.Unapplied;
        return
        [
            ready ? Condition(ConditionType.Ready, true, ConditionReason.PrimaryServes, $"{primary!.Node} serves the guest")
                : filling is not null ? Condition(ConditionType.Ready, false, filling, plan.Message)
                : serves ? Condition(
                    ConditionType.Ready, false, ConditionReason.WritesHeld,
                    $"{primary!.Node} holds the guest's writes: {primary.SuspendedReason}")
                : Condition(ConditionType.Ready, false, reason, plan.Message),
            Condition(ConditionType.Protected, protectedNow, protectedNow ? ConditionReason.InSync : filling ?? reason, plan.Message),
            FullyReplicated(plan, input),
            Condition(ConditionType.Degraded, degraded, degraded ? reason : ConditionReason.AsExpected, degraded ? plan.Message : ""),
            Condition(ConditionType.Resyncing, resyncing,
                resyncing ? ConditionReason.CopyRuns : ConditionReason.NoCopy, resyncing ? plan.Message : ""),
            Condition(ConditionType.FailoverInProgress, failingOver,
                failingOver ? reason : ConditionReason.None, failingOver ? plan.Message : ""),
            Condition(ConditionType.SpecApplied, unapplied is null,
                unapplied?.Reason ?? ConditionReason.AsSpecified, unapplied?.Message ?? ""),
            Condition(ConditionType.BufferFull, full is not null,
                full is null ? ConditionReason.BelowHighWater : ConditionReason.BufferPressure,
                full is null ? "" : $"{full.Node}: {new ByteQuantity(full.BufferedBytes).ToDisplayString()} of "
                    + $"{new ByteQuantity(full.BufferLimitBytes).ToDisplayString()}"),
        ];
    }

    private static VolumeCondition FullyReplicated(VolumePlan plan, VolumeInput input)
    {
        VolumeRecord? record = input.Record;
        ObservedReplica[] copies =
            record is null ? [] : [.. record.Secondaries.Select(copy => copy.Node).Prepend(record.Primary).Select(input.Observed)];
        int inSync = copies.Count(copy => copy.IsUsable && (copy.Node == record!.Primary || record.IsInSync(copy.Node)));
        bool isLost = plan.State is VolumeState.RecordLost or VolumeState.PrimaryLost;
        if (inSync >= input.Spec.Replicas && !isLost && plan.State != VolumeState.Recopying)
        {
            return Condition(ConditionType.FullyReplicated, true, ConditionReason.InSync, "");
        }

        bool isUnavailable = copies.Any(copy => FurtherSecondaries.FaultOf(copy) is not null || copies[0].Rejects(copy.Node));
        string reason = isLost || isUnavailable ? ConditionReason.CopyUnavailable
            : plan.Shortfall ?? (plan.Unapplied?.Reason == UnappliedSpec.NoPlacement && copies.Length < 2
                ? ConditionReason.NoPlacement
                : ConditionReason.Syncing);
        return Condition(ConditionType.FullyReplicated, false, reason, plan.Message);
    }

    private static VolumeCondition Condition(string type, bool holds, string reason, string message) =>
        new() { Type = type, Status = holds ? "True" : "False", Reason = reason, Message = message };
}
