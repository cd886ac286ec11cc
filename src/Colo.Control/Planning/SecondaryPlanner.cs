using Colo.Contracts;
using static Colo.Control.VolumePlan;
using static Colo.Control.VolumePlanner;

namespace Colo.Control;

/// <summary>Brings the first secondary in sync and keeps it so, while the primary serves.</summary>
internal static class SecondaryPlanner
{
    public static VolumePlan Plan(VolumeInput input, VolumeRecord record, VolumeDiagnosis diagnosis)
    {
        (VolumeState state, ObservedReplica primary, ObservedReplica? secondary) =
            (diagnosis.State, diagnosis.Primary, diagnosis.Secondary);
        VolumePlan plan = state switch
        {
            VolumeState.Replacing => Act(state, $"{diagnosis.ReplacementReason}. The secondary moves to {diagnosis.ReplacementNode}",
                Replacement.Step(input, record, primary, diagnosis.ReplacementNode!, diagnosis.ReplacementReason!)),
            VolumeState.Rebuilding => Act(state, diagnosis.Rebuild!.Reason + Refusal(primary),
                Rebuild.Actions(diagnosis.Rebuild, record, primary, diagnosis.RebuiltCopy!)),
            // No guest may come to end the deferral, and a resync or a revert needs its end.
            _ when primary.DefersStale && (record.AwaitsFill || secondary is { Answers: true, IsStopping: false, Connected: false }) =>
                Act(state, $"{record.Secondary} was stopped, and needs a resync",
                    new VolumeAction.DetachSecondary(primary.Node, record.Term)),
            _ when primary.DefersStale && diagnosis.IsMoving && input.Group is { VmNode: null, ReasonToLeave: not null } =>
                Act(state, $"{record.Secondary} was stopped, and the VM needs another node",
                    new VolumeAction.DetachSecondary(primary.Node, record.Term)),
            _ when primary.DefersStale =>
                Wait(state, $"{record.Secondary} was stopped. Its copy stays in sync until the volume is used", IdleRecheck),
            VolumeState.SecondaryLost when IsFailingInSync(input.Spec, record, primary, secondary) => Act(state,
                $"{SecondaryLostReason(record, primary, secondary)}. It may have lost writes, so it is no longer in sync",
                Replacement.Detach(record, primary, record.Secondary)),
            // Only the calls to its agent fail. The recovery point must not age meanwhile.
            VolumeState.SecondaryLost when primary.Connected && record.SecondaryState == SecondaryState.InSync
                && CheckpointSchedule.Due(input.Spec, isRequested: false, primary, secondary!) is { } due =>
                Act(state, SecondaryLostReason(record, primary, secondary), new VolumeAction.Checkpoint(primary.Node, record.Term, due)),
            VolumeState.SecondaryLost => Wait(state, SecondaryLostReason(record, primary, secondary), IdleRecheck),
            VolumeState.SecondaryUnprepared => PrepareSecondary(record, primary, secondary!),
            VolumeState.SecondaryStopped =>
                Act(state, $"{secondary!.Node} is ready to be started{Refusal(primary)}", Connect(record, primary, startSecondary: true)),
            VolumeState.Committing when primary.State == ReplicaState.FailoverFailed => Wait(state,
                $"{primary.Node} serves, but cannot write its buffer to its disk ({primary.Error}). It keeps retrying", IdleRecheck),
            VolumeState.Committing =>
                Wait(state, $"{primary.Node} serves the guest while it writes its checkpoint buffer to its disk", IdleRecheck),
            VolumeState.Unattached => Act(state, $"{primary.Node} has not attached {secondary!.Node} yet{Refusal(primary)}",
                Connect(record, primary, startSecondary: false)),
            VolumeState.Syncing =>
                Wait(state, $"{secondary!.Node} is being resynced{Percent(primary)}{Older(secondary)}{Obstacle(primary)}", IdleRecheck),
            VolumeState.LinkBroken => Wait(state, $"{primary.Node} has lost its connection to {secondary!.Node}", BusyRecheck),
            VolumeState.Protected or VolumeState.Recopying or VolumeState.CheckpointMissing =>
                Protect(state, input, record, primary, secondary!),
            _ => throw new InvalidOperationException($"state {state} cannot arise here"),
        };
        if (state is VolumeState.SecondaryLost or VolumeState.SecondaryUnprepared or VolumeState.SecondaryStopped or VolumeState.Unattached
            || record.OtherSecondaries.Any(copy => copy.State != SecondaryState.InSync))
        {
            plan = plan with { Message = plan.Message + diagnosis.ReplacementRefusal };
        }

        return plan;
    }

    /// <summary>The secondary must start first, or the primary rejects its Start call.</summary>
    public static VolumeAction[] Connect(VolumeRecord record, ObservedReplica primary, bool startSecondary)
    {
        VolumeAction join = primary.State == ReplicaState.Prepared
            ? new VolumeAction.StartPrimary(primary.Node, record.Term, record.Secondary)
            : new VolumeAction.AttachSecondary(primary.Node, record.Term, record.Secondary);
        return startSecondary ? [new VolumeAction.StartSecondary(record.Secondary, record.Term), join] : [join];
    }

    /// <summary>The secondary still acknowledges writes, but its disk is failing. Only a flush would report that.</summary>
    private static bool IsFailingInSync(
        ReplicatedVolumeSpec spec, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary) =>
        primary.LeadsInSync(record) && primary is { Connected: true, Serves: true }
        && secondary is { Answers: true } && secondary.PoolFailingFor >= spec.Failover.HeartbeatTimeout.Value;

    private static VolumePlan PrepareSecondary(VolumeRecord record, ObservedReplica primary, ObservedReplica secondary)
    {
        VolumeAction prepare = new VolumeAction.PrepareSecondary(
            secondary.Node, record.Term, primary.Node, MustExist: record.SecondaryState == SecondaryState.InSync);
        string message = secondary.State == ReplicaState.Faulted
            ? $"{secondary.Node}'s replica is faulted ({secondary.Error ?? "it is still closing"}) and is being reopened"
            : $"{secondary.Node} becomes secondary of term {record.Term}";
        return primary.State is ReplicaState.FailingOver or ReplicaState.FailoverFailed
            ? Act(VolumeState.SecondaryUnprepared, message, prepare)
            : Act(VolumeState.SecondaryUnprepared, message,
                [prepare, .. Connect(record, primary, startSecondary: true)]);
    }

    private static VolumePlan Protect(
        VolumeState state, VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica secondary)
    {
        string? due = CheckpointSchedule.Due(input.Spec, input.Intent.Checkpoint, primary, secondary);
        string message = state == VolumeState.Protected ? $"{secondary.Node} is in sync"
            : state == VolumeState.Recopying
                ? $"{primary.Node} copies any lost writes back from {secondary.Node}{Percent(primary)}. Do not stop {secondary.Node} yet"
                    + (primary.CannotRepair ? $". The guest is waiting. `{input.SwitchoverCommand}` ends that without a loss" : "")
            : $"{secondary.Node} is in sync and waits for a checkpoint. A failover needs one, because the recovery point is LastCheckpoint";
        bool takesCheckpoints = input.Spec.EffectiveCheckpointInterval is not null;
        VolumeAction[] actions =
        [
            .. secondary.KeepsCheckpoint == !takesCheckpoints || secondary.IsVmDiskReadOnly == (input.Spec.Mode == VolumeMode.Colo)
                ? [new VolumeAction.PrepareSecondary(secondary.Node, record.Term, primary.Node)]
                : Array.Empty<VolumeAction>(),
            .. due is null ? Array.Empty<VolumeAction>() : [new VolumeAction.Checkpoint(primary.Node, record.Term, due)],
            .. VerifySchedule.Due(input, record, primary) is { } verify ? [verify] : Array.Empty<VolumeAction>(),
            .. Replacement.Leftovers(input, record),
        ];
        return actions.Length > 0
            ? Act(state, message, actions)
            : Wait(state, message, state == VolumeState.Protected ? IdleRecheck : BusyRecheck);
    }

    private static string SecondaryLostReason(VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary) => secondary switch
    {
        null => $"{primary.Node} is degraded: there is no secondary",
        { State: ReplicaState.Faulted, Answers: true } => $"{secondary.Node}'s replica is faulted: {secondary.Error}",
        { PoolFailingFor: not null, Answers: true } => $"the pool of {secondary.Node} fails its probe ({secondary.PoolFault})",
        _ => $"{secondary.Silence}. Its copy is {record.SecondaryState} in the record",
    };

    private static string Percent(ObservedReplica primary) => primary.ResyncRatio is { } ratio ? $" ({ratio * 100:0} %)" : "";

    private static string Refusal(ObservedReplica primary) =>
        primary.AttachFailure.Length > 0 ? $". Last error: {primary.AttachFailure}" : "";

    private static string Obstacle(ObservedReplica primary) => primary.ResyncObstacle.Length > 0 ? $". {primary.ResyncObstacle}" : "";

    private static string Older(ObservedReplica secondary) =>
        secondary.HoldsOlder ? ". It keeps its previous content until the resync ends" : "";
}
