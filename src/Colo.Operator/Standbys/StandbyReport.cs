using Colo.Contracts;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;

namespace Colo.Operator.Standbys;

/// <summary>Builds the status of a Standby. Pure functions.</summary>
internal static class StandbyReport
{
    /// <summary>With their drills, they must fit into one object.</summary>
    public const int MaxWorkloads = 500;

    private const int MaxMessageLength = 500;

    /// <param name="count">The number of selected workloads, including those beyond the limit.</param>
    public static StandbyStatus Of(
        StandbySpec spec, (Unit Unit, UnitPlan Plan)[] units, int count, StandbySession session, DateTimeOffset now)
    {
        StandbyWorkload[] all =
            [.. units.SelectMany(one => WorkloadsOf(one.Unit, one.Plan)).OrderBy(one => one.Id, StringComparer.Ordinal)];
        return new()
        {
            Workloads = all,
            OldestTime = all.Min(one => one.AppliedTime),
            Conditions = [Ready(spec, all, count, session, now)]
        };
    }

    private static IEnumerable<StandbyWorkload> WorkloadsOf(Unit unit, UnitPlan plan) =>
        from key in unit.Workloads
        let state = unit.HasFreePart ? null : unit.Applied?.Only(other => other == key)
        select new StandbyWorkload
        {
            Namespace = key.Namespace,
            Kind = key.Kind,
            Name = key.Name,
            Phase = plan.Phase,
            Reason = plan.Reason,
            Message = Printable.Of(plan.Message, MaxMessageLength),
            AppliedTime = state?.Time,
            PromotedTime = unit.HasHeldPart
                ? null
                : BackupSet.In(unit.Present.Select(disk => StandbyMarks.StateOf(disk.Volume!)).OfType<StoredBackup>())
                    .Max(set => (DateTimeOffset?)set.Time),
            BackupTime = unit.Sets[0].Time,

            // A later promotion means that the workload has run again.
            HandedOver = state is { IsHandedOver: true } && !unit.Sets[0].IsNewerThan(state)
                && state.Repositories().SelectMany(unit.Notes).All(later => later.Term <= state.Term) ? true : null,
            Snapshots = [.. (state?.Members ?? []).Select(member => unit.DiskOf(member).StateWith(member.Reference)?.Key.Name)
                .OfType<string>()],
        };

    private static VolumeCondition Ready(
        StandbySpec spec, IReadOnlyList<StandbyWorkload> workloads, int count, StandbySession session, DateTimeOffset now)
    {
        StandbyWorkload[] followed = [.. workloads.Where(one => one.Phase != WorkloadPhase.Active)];
        Finding? fault = session.Failure is { } failure
            ? new(failure.Reason, $"the target {spec.Target}: {BackupConnection.TextOf(failure)}")
            : followed.FirstOrDefault(one => one.Reason is not null) is { } troubled
                ? new(troubled.Reason!, $"{troubled.Id}: {troubled.Message}")
            : session.Listing.Skipped.FirstOrDefault() is { Key: { } path, Value: var cause }
                ? new(cause.Reason, $"the repository {Printable.Of(path)}: {BackupConnection.TextOf(cause)}")
            : count > workloads.Count
                ? new(StandbyReason.TooMany,
                    $"{count} VMs and claims are selected, and at most {MaxWorkloads} are followed. Divide them among several Standbys")
            : workloads.Count == 0 ? new(
                StandbyReason.NoBackups, session.IsListed
                    ? "the target has no complete backup of a selected VM or claim" : "the target is being read")
            : followed.FirstOrDefault(one => one.AppliedTime is null) is { } empty
                ? new(StandbyReason.NoState, $"{empty.Id}: {empty.Message}")
            : followed.FirstOrDefault(one => one.HandedOver != true && now - one.AppliedTime > spec.MaxAge.Value) is { } old
                ? new(StandbyReason.Behind,
                    $"the state of {old.Id} is from {old.AppliedTime:u}, and spec.maxAge is {spec.MaxAge}: {old.Message}")
            : null;
        return new()
        {
            Type = ConditionType.Ready,
            Status = fault is null ? "True" : "False",
            Reason = fault?.Reason ?? (followed.Length > 0 ? StandbyReason.Following : StandbyReason.Active),
            Message = fault?.Message ?? (followed.Length > 0
                ? $"VMs and claims that can be promoted: {followed.Length}"
                : "all selected VMs and claims belong to this cluster"),
        };
    }
}
