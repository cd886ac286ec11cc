using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Standbys;

/// <summary>The data that a promotion would lose now. This is the document of `standby status -o json`.</summary>
/// <param name="Ready">That of the condition Ready. It is Unknown if the status may be outdated.</param>
/// <param name="Message">That of the condition Ready, or why the status may be outdated.</param>
internal sealed record StandbySummary(
    string Namespace, string Name, string Target, string Ready, string Message, StandbyAnswer? Request,
    IReadOnlyList<WorkloadSummary> Workloads)
{
    /// <param name="doubt">Why no operator may update the status. Null if one runs.</param>
    public static StandbySummary Of(Standby standby, string? doubt, DateTimeOffset now)
    {
        StandbyStatus status = standby.Status ?? new();
        VolumeCondition? ready = status.Conditions.FirstOrDefault(condition => condition.Type == ConditionType.Ready);
        doubt ??= ready is null ? "The operator has not reported on this Standby yet."
            : status.ObservedGeneration != standby.Metadata.Generation ? "This status is older than the last change of the spec."
            : null;
        ILookup<string, DrillResult> drills = (status.Drill?.Results ?? []).ToLookup(result => result.Workload, StringComparer.Ordinal);
        return new(
            standby.Metadata.Namespace, standby.Metadata.Name, standby.Spec.Target, doubt is null ? ready!.Status : "Unknown",
            doubt ?? ready!.Message, status.Request,
            [.. status.Workloads.Select(workload => WorkloadSummary.Of(workload, drills[workload.Id].FirstOrDefault(), now))]);
    }
}

/// <param name="Workload">As in spec.exclude.</param>
/// <param name="Loss">Null if the workload belongs to this cluster.</param>
/// <param name="LossSeconds">Length of the time whose writes would be lost. Null if it is all, or unknown.</param>
/// <param name="Drill">Null if the workload has had no drill.</param>
internal sealed record WorkloadSummary(
    string Workload, WorkloadPhase Phase, string? Reason, string Message, Loss? Loss, long? LossSeconds, DateTimeOffset? AppliedTime,
    DateTimeOffset? PromotedTime, DateTimeOffset? BackupTime, DrillResult? Drill)
{
    public static WorkloadSummary Of(StandbyWorkload workload, DrillResult? drill, DateTimeOffset now)
    {
        (Loss? loss, long? seconds) = workload switch
        {
            { IsFollowed: false } => ((Loss?)null, (long?)null),
            { AppliedTime: null } => (Standbys.Loss.Everything, null),
            { HandedOver: true } => (Standbys.Loss.Nothing, 0),
            { AppliedTime: var applied } when StoredTime.IsAhead(applied, now) => (Standbys.Loss.Unknown, null),
            { AppliedTime: { } applied } => (Standbys.Loss.LaterWrites, Math.Max(0, (long)(now - applied).TotalSeconds)),
        };
        return new(
            workload.Id, workload.Phase, workload.Reason, workload.Message, loss, seconds, workload.AppliedTime, workload.PromotedTime,
            workload.BackupTime, drill);
    }
}

internal enum Loss
{
    Nothing,

    /// <summary>The writes after the applied state.</summary>
    LaterWrites,
    Everything,

    /// <summary>The applied state is dated in the future, so one of the clocks is wrong.</summary>
    Unknown,
}
