using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Schedules;

/// <summary>Builds a schedule's condition Ready. A warning leaves it True, because the schedule still runs.</summary>
internal static class ScheduleCondition
{
    private const string BothDays = "spec.cron restricts the day of the month and the day of the week. A day must match both, "
        + "unlike in a CronJob. To run if either matches, create two schedules";

    /// <summary>The same as in the alert ColoBackupLate.</summary>
    private static readonly TimeSpan LateAfter = TimeSpan.FromHours(1);

    public static VolumeCondition NotReady(string reason, string message) =>
        new() { Type = ConditionType.Ready, Status = "False", Reason = reason, Message = message };

    /// <param name="exceeded">A claim whose volume holds fewer snapshots than the schedule needs.</param>
    public static VolumeCondition Of(ScheduleInput input, string? refusal, (string Claim, int MaxCount)? exceeded, DateTimeOffset now)
    {
        VolumeCondition state = refusal is not null ? NotReady(ScheduleReason.WriteFailed, refusal)
            : input is { Claims.Count: 0, Spec.Vms: not null } ? NotReady(ScheduleReason.NoVms, "spec.vms matches no VM.")
            : input.Claims.Count == 0 ? NotReady(ScheduleReason.NoClaims, "spec.selector matches no bound claim of this driver.")
            : SchedulePlanner.Awaited(input).FirstOrDefault(s => s.Error is not null) is { } failed
            ? NotReady(ScheduleReason.SnapshotFailed, $"{failed.Name}: {failed.Error}")
            : new()
            {
                Type = ConditionType.Ready,
                Status = "True",
                Reason = LateOne(input, now) is not null ? ScheduleReason.Late
                    : exceeded is not null ? ScheduleReason.KeepsTooMany
                    : ScheduleReason.Scheduled,
                Message = $"Selected {(input.Spec.Vms is null ? "claims" : "VMs")}: {input.Claims.Count}",
            };
        string message = Warnings(input, exceeded, now).Aggregate(state.Message, (text, warning) => $"{text.TrimEnd('.')}. {warning}.");
        return state with { Message = message };
    }

    private static IEnumerable<string> Warnings(ScheduleInput input, (string Claim, int MaxCount)? exceeded, DateTimeOffset now)
    {
        if (exceeded is var (claim, maxCount))
        {
            string kind = input.Spec.Vms is null ? "claim" : "VM";
            string remedy = input.Spec.ClassName is null
                ? "spec.backupTarget, and spec.keepLocal to false"
                : "spec.className to a class with keepLocal: \"false\"";
            yield return $"spec.keep keeps too many snapshots. The volume of the {kind} {claim} holds at most {maxCount}, including the "
                + $"next run's. Keep fewer, or set {remedy}";
        }

        if (LateOne(input, now) is { } late)
        {
            yield return $"{late.Name} was due over an hour ago, and is not ready";
        }

        if (input.Timetable.RestrictsBothDays)
        {
            yield return BothDays;
        }

        if (ImpossibleValue(input.Spec.Vms ?? input.Spec.Selector) is { } value)
        {
            yield return $"spec.{(input.Spec.Vms is null ? "selector" : "vms")} has the value '{Printable.Of(value)}', "
                + "which no label can have. A value has only ASCII letters and digits, and '-', '_' or '.' between them";
        }

        if (input.Misdated.FirstOrDefault(s => StoredTime.IsAhead(s.Due, now)) is { } future)
        {
            yield return $"Snapshots such as {future.Name} are dated in the future, so spec.keep does not apply to them. "
                + "Check the clock of the operator's node, and delete those that you do not need";
        }
    }

    private static ScheduledSnapshot? LateOne(ScheduleInput input, DateTimeOffset now) =>
        SchedulePlanner.Awaited(input).FirstOrDefault(snapshot => now - snapshot.Due > LateAfter);

    private static string? ImpossibleValue(ClaimSelector selector) => (selector.MatchLabels?.Values ?? [])
        .Concat((selector.MatchExpressions ?? []).SelectMany(rule => rule.Values ?? []))
        .FirstOrDefault(value => value.Trim('-', '_', '.') != value || !value.All(IsLabelCharacter));

    private static bool IsLabelCharacter(char c) => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.';
}
