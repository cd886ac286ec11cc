using Colo.Contracts;

namespace Colo.Control;

internal static class RequestResults
{
    private const string ByRollback = ", but a failover came before this request, and may have discarded acknowledged writes";

    public static IReadOnlyList<SettledRequest> Evaluate(string name, VolumePlan plan, VolumeInput input) =>
        [.. SingleCopyRequests.Evaluate(name, plan, input).UnionBy(OfAnyVolume(name, plan, input), request => request.Verb)];

    private static SettledRequest[] OfAnyVolume(string name, VolumePlan plan, VolumeInput input) =>
        [.. new[] { Switchover(plan, input), Failover(plan, input), Checkpoint(name, plan, input), Resync(plan), Verify(name, plan, input) }
            .OfType<SettledRequest>()];

    public static SettledRequest? Evaluate(VolumePlan plan, VolumeAction action, ActionOutcome outcome) => (plan.State, action) switch
    {
        (_, VolumeAction.Checkpoint) when plan.IsInSync => new(RequestVerb.Checkpoint, outcome.Done, outcome.Message),

        (_, VolumeAction.Verify { IsRequested: true }) when plan.HasCompleteCopies =>
            new(RequestVerb.Verify, outcome.Done, outcome.Message),

        // Report the failure to the user, so that the request is not retried forever.
        (VolumeState.SwitchingOver, _) when !outcome.Done && plan.Switchover is { } switchover
            && (switchover.Step == SwitchoverStep.HoldWrites || action is VolumeAction.CheckCandidate) =>
            new(RequestVerb.Switchover, false, outcome.Message),
        (VolumeState.TakingOver, VolumeAction.CheckCandidate) when !outcome.Done && plan.Failover is not null =>
            new(RequestVerb.Failover, false, outcome.Message),
        (VolumeState.Rebuilding, VolumeAction.DeleteReplica) =>
            new(RequestVerb.Resync, outcome.Done, outcome.Done ? plan.Message : outcome.Message),
        (VolumeState.Rebuilding, VolumeAction.StartPrimary or VolumeAction.AttachSecondary) when outcome.Done =>
            new(RequestVerb.Resync, true, plan.Message),

        // The primary has detached the secondary. The secondary may reject a call or two before it notices that.
        (VolumeState.Rebuilding, _) when plan.Rebuild is { Step: RebuildStep.Fill } => null,
        (VolumeState.Rebuilding, _) when !outcome.Done => new(RequestVerb.Resync, false, outcome.Message),
        _ => null,
    };

    private static SettledRequest? Switchover(VolumePlan plan, VolumeInput input) => plan switch
    {
        { Switchover: { Step: SwitchoverStep.Done } done } when input.Record is { } record && record.RollbackTerm == record.Term =>
            new(RequestVerb.Switchover, false, done.Reason + ByRollback),
        { Switchover: { Step: SwitchoverStep.Done } done } => new(RequestVerb.Switchover, true, done.Reason),
        { Switchover: { Step: SwitchoverStep.NotReady, IsReportLate: false } notReady, State: not VolumeState.TakingOver } =>
            new(RequestVerb.Switchover, false, notReady.Reason),
        _ => null,
    };

    private static SettledRequest? Failover(VolumePlan plan, VolumeInput input)
    {
        if (plan is { State: VolumeState.RecordLost, Actions.Count: 0 } && input.Intent.Failover is { AcceptDataLoss: false })
        {
            return new(RequestVerb.Failover, false, $"only a forced failover is possible: {plan.Message}");
        }

        if (plan.Failover is { Verdict: FailoverVerdict.Refused or FailoverVerdict.Wait } refused)
        {
            return new(RequestVerb.Failover, false, refused.Reason);
        }

        if (input.Intent.Failover is not { } request || input.Record is not { } record)
        {
            return null;
        }

        if ((request.OfTerm > record.Term || request is { OfTerm: 0, AcceptDataLoss: false }) && plan.State != VolumeState.RecordLost)
        {
            return new(RequestVerb.Failover, false, $"the current term is {record.Term}, not {request.OfTerm}");
        }

        if (record.Term <= request.OfTerm
            || input.Replica(record.Primary) is not { Serves: true } primary || !primary.IsPrimaryOf(record.Term))
        {
            return null;
        }

        string serves = $"{record.Primary} serves under term {record.Term}";
        return request is { RecoveryPoint: RecoveryPoint.LatestWrite, AcceptDataLoss: false } && record.RollbackTerm > request.OfTerm
            ? new(RequestVerb.Failover, false, serves + ByRollback)
            : new(RequestVerb.Failover, true, serves + Risk(request, input, record));
    }

    private static string Risk(FailoverRequest request, VolumeInput input, VolumeRecord record) =>
        request.AcceptDataLoss && input.Replica(record.Secondary) is { } former ? Control.Failover.UnreachableRisk(former) : "";

    private static SettledRequest? Checkpoint(string name, VolumePlan plan, VolumeInput input) =>
        input.Intent.Checkpoint && input.Spec.EffectiveCheckpointInterval is null
            ? new(
                RequestVerb.Checkpoint, false,
                $"{name} takes no checkpoints, because its recovery point is LatestWrite. "
                + "Set spec.checkpoint.interval to enable them (0s: only on request)")
        : input.Intent.Checkpoint && !plan.IsInSync
            ? new(RequestVerb.Checkpoint, false, $"{name} is {plan.Phase}: {plan.Message}")
            : null;

    /// <summary>The request is fulfilled when the verify starts. status.verify shows the result.</summary>
    private static SettledRequest? Verify(string name, VolumePlan plan, VolumeInput input)
    {
        if (input.Intent.Verify is not { } id)
        {
            return null;
        }

        return !plan.HasCompleteCopies ? new(RequestVerb.Verify, false, $"{name} is {plan.Phase}: {plan.Message}")
            : input.Replica(input.Record!.Primary) is not { } primary || !VerifySchedule.CanRun(id, input, primary) ? new(
                RequestVerb.Verify, false, $"{input.Record.Primary} runs an outdated agent, which cannot verify in this way. Upgrade it")
            : input.Verify is not { State: VerifyState.Running } running ? null
            : running.Id == id ? new(RequestVerb.Verify, true, "it is running")
            : new(RequestVerb.Verify, false, $"another verify has been running since {running.Started:u} ({running.Percent:0} %)");
    }

    private static SettledRequest? Resync(VolumePlan plan) =>
        plan.Rebuild is { Step: RebuildStep.Refused } refused ? new(RequestVerb.Resync, false, refused.Reason) : null;
}
