using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Names each schedule that takes no snapshots. It is silent in a cluster without schedules.</summary>
internal static class ScheduleCheck
{
    /// <summary>An operator writes the first status within seconds.</summary>
    private static readonly TimeSpan AnswerTime = TimeSpan.FromMinutes(1);

    public static IEnumerable<Finding> Of(Safety facts)
    {
        SnapshotSchedule[] active = [.. facts.Schedules.Value.Where(schedule => !schedule.Spec.Suspend)];
        int suspended = facts.Schedules.Value.Length - active.Length;
        Finding fine = Finding.Ok($"{active.Length} running{(suspended > 0 ? $", {suspended} suspended" : "")}");
        return active.Length + suspended == 0 ? [] : active.Select(FaultOf).OfType<Finding>().DefaultIfEmpty(fine);
    }

    private static Finding? FaultOf(SnapshotSchedule schedule)
    {
        (string space, string name) = (schedule.Metadata.Namespace, schedule.Metadata.Name);
        return schedule.Status?.Conditions.FirstOrDefault(condition => condition.Type == ConditionType.Ready) switch
        {
            null when DateTimeOffset.UtcNow - schedule.Metadata.CreationTimestamp > AnswerTime => Finding.Problem(
                $"No operator runs the schedule {space}/{name}.", "Start the operator, and set the chart's value csi.enabled."),
            { Reason: "InvalidSpec" or "SnapshotApiMissing" or "UnknownTarget" } never => Finding.Problem(
                $"The schedule {space}/{name} cannot run. {never.Message}",
                "Remove that cause, or suspend the schedule.",
                $"kubectl -n {space} edit snapshotschedule {name}"),

            // Without a selector, it only waits for the first claim or VM of its namespace.
            { Reason: "NoClaims" or "NoVms" } when (schedule.Spec.Vms ?? schedule.Spec.Selector)
                is { MatchLabels: null or { Count: 0 }, MatchExpressions: null or [] } => null,
            ({ Status: "False" } or { Reason: "KeepsTooMany" or "Late" }) and var fault => Finding.Warning(
                $"The schedule {space}/{name} reports {fault.Reason}. {fault.Message}",
                "Remove that cause.",
                $"kubectl -n {space} describe snapshotschedule {name}"),
            _ => null,
        };
    }
}
