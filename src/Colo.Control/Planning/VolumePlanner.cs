using Colo.Contracts;
using static Colo.Control.VolumePlan;

namespace Colo.Control;

/// <summary>A pure function without state, so the control plane may crash between any two actions.</summary>
public static class VolumePlanner
{
    public static readonly TimeSpan BusyRecheck = TimeSpan.FromMilliseconds(100);
    public static readonly TimeSpan IdleRecheck = TimeSpan.FromMilliseconds(500);

    public static VolumePlan Plan(VolumeInput input)
    {
        ObservedReplica[] ignored = ReportTrust.Ignored(input);
        ConsumerPlan consumers = ConsumerPlanner.Plan(input with { Nodes = [.. input.Nodes.Except(ignored)] });
        string[] podNodes = [.. consumers.Consumers.Select(c => c.Node).Union(ConsumerPlanner.OfLostRecord(input))];
        VolumeUse use = input.Use with { PodNodes = podNodes };
        string? awaited = input.Intent.Delete || input.Metadata.DeletionTimestamp is not null ? use.AgainstDeletion : null;
        if (input.Intent.Delete && awaited is null)
        {
            return Deletion.Plan(input) with { Consumers = consumers };
        }

        // A volume that is still in use keeps its failovers and repairs, even if it is to be deleted.
        VolumePlan plan = FillPlanner.Apply(input, PlanReplicas(input, ignored));
        return plan with
        {
            Consumers = plan.State == VolumeState.RecordLost
                ? new() { PodsToCheck = [.. plan.Consumers.PodsToCheck.Union(consumers.PodsToCheck)] }
                : input.HasLateHeartbeat ? consumers with { Change = null } // It may rest on the same outdated silence.
                : consumers,
            Message = awaited is not null ? $"{plan.Message}. The deletion waits until {awaited}" : plan.Message,
        };
    }

    private static VolumePlan PlanReplicas(VolumeInput input, ObservedReplica[] ignored)
    {
        if (ignored.Length == 0)
        {
            return PlanFromReports(input);
        }

        // Such a node must not become the new secondary either, because that would replace its copy.
        VolumePlan plan = PlanFromReports(input with
        {
            Nodes = [.. input.Nodes.Except(ignored)],
            Candidates = input.Candidates?.Select(n => ignored.Any(i => i.Node == n.Name) ? n with { HasIgnoredCopy = true } : n).ToArray(),
        });
        ObservedReplica[] former = [.. ignored.Where(n => ReportTrust.IsOfOtherRecord(n, input.KnownRecord!))];
        if (former.Length > 0)
        {
            plan = plan with
            {
                Message = $"{plan.Message}. {string.Join(", ", former.Select(n => n.Node))} has a copy from before this volume was created "
                    + $"again empty. It is kept. To use it, fill a new volume from {input.Uid}/disk.raw in that node's pool",
            };
        }

        ObservedReplica[] newer = [.. ignored.Except(former)];
        string[] nodes = [.. newer.Select(n => n.Node)];
        string consent = ReportTrust.ConsentFor(input, input.TrustedNodes.Where(n => input.Replica(n) is not null).Union(nodes));
        return nodes.Length == 0 || plan.Consent is not null ? plan : plan with
        {
            Consent = consent,
            Message = $"{plan.Message}. {string.Join(", ", nodes)} is not in the record but reports a copy that may be newer. "
                + "It is ignored. " + ReportTrust.Advice(input, consent)
                + (newer.Any(n => ReportTrust.Contradicts(n, input.KnownRecord!)) ? "" : ". The copy is then set aside"),
        };
    }

    private static VolumePlan PlanFromReports(VolumeInput input)
    {
        if (RecordRecovery.ReasonFor(input) is { } reason)
        {
            return RecordRecovery.Plan(input, reason);
        }

        if (input.Record is not { } stored)
        {
            return NewVolume.Place(input);
        }

        Failover failover = Failover.Best(input, SecondaryOrder.Of(input, stored));
        return SecondaryOrder.Restore(PlanForRecord(input, failover.Record, failover), stored, failover.Record);
    }

    private static VolumePlan PlanForRecord(VolumeInput input, VolumeRecord record, Failover failover)
    {
        VolumeDiagnosis diagnosis = VolumeDiagnosis.Of(input, record, failover);
        (VolumeState state, ObservedReplica primary, ObservedReplica? secondary) =
            (diagnosis.State, diagnosis.Primary, diagnosis.Secondary);
        FailoverSteps steps = new(input, record, failover);
        FailoverHold? lostCheckpoint = failover.HoldOfPromotion(state);
        bool givesUpCheckpoint = lostCheckpoint is not null && failover.Requested is not null
            && input.Intent.Failover is { RecoveryPoint: RecoveryPoint.LatestWrite };
        VolumePlan plan = state switch
        {
            VolumeState.SwitchingOver => SwitchOver(
                record, primary, input.Observed(diagnosis.PlannedSwitchover!.Target), diagnosis.Switchover!, diagnosis.PlannedSwitchover),
            VolumeState.TakingOver => steps.TakeOver(),
            VolumeState.PrimarySuspect => steps.Suspect(),
            VolumeState.PrimaryLost when NewVolume.WasNeverServed(input, record, secondary) =>
                NewVolume.PlaceAgain(input, record, failover.Verdict, steps),
            _ when lostCheckpoint is not null => steps.WithoutCheckpoint(state, lostCheckpoint, givesUpCheckpoint),
            VolumeState.PrimaryLost => FillRecovery.Restart(input, record, primary) ?? steps.Lost(),
            VolumeState.Promoting => steps.Promote(),
            VolumeState.PrimaryUnprepared => steps.Prepare(),
            VolumeState.PrimaryWaiting => Wait(
                state, $"{primary.Node} is waiting for access to the volume's record. If that lasts, see its agent's log", BusyRecheck),
            VolumeState.SpecInvalid => Wait(state, diagnosis.SpecFault!, IdleRecheck),
            VolumeState.Growing => Act(state, diagnosis.Growth!.Progress.Message, diagnosis.Growth.Actions),
            _ => diagnosis.SingleCopyPlan ?? SecondaryPlanner.Plan(input, record, diagnosis),
        };
        VolumeAction.Checkpoint? checkpoint = CheckpointSchedule.DueWhileReplicating(input.Spec, record, primary, secondary);
        if (state is VolumeState.PrimarySuspect or VolumeState.PrimaryLost && checkpoint is not null)
        {
            plan = Act(state, plan.Message, checkpoint) with { Hold = plan.Hold };
        }

        if (plan.Actions.Count == 0 && Maintenance.Due(input.Spec, record, diagnosis, plan.IsInSync) is { } action)
        {
            plan = plan with { Actions = [action] };
        }

        if (diagnosis is { IsPrimarySettled: true, SingleCopyPlan: null }
            && state is not (VolumeState.SpecInvalid or VolumeState.Growing or VolumeState.Replacing or VolumeState.Rebuilding))
        {
            plan = FurtherSecondaries.AddTo(plan, input, record, primary, diagnosis.Change);
        }

        // The guest is frozen only for a plan that has a checkpoint among its actions.
        bool lacksFreeze = input.Spec.Checkpoint.Quiesce != QuiesceMode.None && !plan.Actions.Any(a => a is VolumeAction.Checkpoint);
        plan = plan with
        {
            Phase = VolumeConditions.PhaseOf(diagnosis.Underlying, record, primary),
            Switchover = diagnosis.PlannedSwitchover is { IsRequested: true } ? diagnosis.Switchover : null,
            Failover = givesUpCheckpoint ? null : failover.Requested,
            DueCheckpoint = lacksFreeze ? null : checkpoint,
            Reminder = FailoverSteps.ReminderFor(record, primary, secondary),
            Rebuild = diagnosis.Rebuild,
            TargetPrimary = diagnosis.PlannedSwitchover?.Target,
            FollowsConsumer = state == VolumeState.SwitchingOver && diagnosis.PlannedSwitchover!.FollowsConsumer,
            Unapplied = diagnosis.Unapplied,
        };
        return SingleCopy.Describe(plan, input, record, diagnosis);
    }

    private static VolumePlan SwitchOver(
        VolumeRecord record, ObservedReplica primary, ObservedReplica secondary, SwitchoverProgress progress, PlannedSwitchover move) =>
            progress.Step switch
    {
        SwitchoverStep.HoldWrites => Act(VolumeState.SwitchingOver, $"{progress.Reason} ({move.Reason})",
        [
            new VolumeAction.CheckCandidate(secondary.Node, record.Term + 1, RecoveryPoint.LatestWrite),
            .. secondary.IsFollowed
                ? Array.Empty<VolumeAction>()
                : [new VolumeAction.Checkpoint(primary.Node, record.Term, "switchover")],
            new VolumeAction.HoldWrites(primary.Node, record.Term),
            // A released primary no longer reports this reason, so the next plan would reopen it.
            .. primary.CannotRepair ? Takeover.Steps(record, secondary, RecoveryPoint.LatestWrite, "switchover") : [],
        ]),
        SwitchoverStep.RecordSwap => Act(VolumeState.SwitchingOver, $"{progress.Reason} ({move.Reason})",
            Takeover.Steps(record, secondary, RecoveryPoint.LatestWrite, "switchover", isDrained: true)) with
        {
            IfRefused = [new VolumeAction.PreparePrimary(primary.Node, record.Term, MustExist: true)],
        },
        _ => throw new InvalidOperationException($"switchover step {progress.Step} has no action of its own"),
    };
}
