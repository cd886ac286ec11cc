using System.Globalization;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Operator.Schedules;

/// <summary>The snapshot of a claim, a group or a VM, which is not being deleted.</summary>
/// <param name="Series">The name of its claim or VM, or <see cref="SchedulePlanner.GroupSeries"/>. Retention applies to each.</param>
internal sealed record ScheduledSnapshot(string Name, string Series, DateTimeOffset Due, bool IsReady = false, string? Error = null)
{
    /// <summary>The PersistentVolumes, with commas. A claim that was created again must not displace the former one's.</summary>
    public string? Volumes { get; init; }

    /// <summary>Its backup, or that of a member, has lost data. Kubernetes still shows it as ready.</summary>
    public bool IsDamaged { get; init; }

    /// <summary>It lacks the object of a member.</summary>
    public bool IsPartial { get; init; }

    /// <summary>It is a VolumeSnapshot or a VolumeGroupSnapshot.</summary>
    public bool IsStandard { get; init; }
}

/// <param name="HandledUntil">The runs up to this time need no more snapshots.</param>
/// <param name="Claims">The names of the selected claims or VMs.</param>
internal sealed record ScheduleInput(
    ScheduleSpec Spec, Timetable Timetable, DateTimeOffset HandledUntil, IReadOnlyList<string> Claims,
    IReadOnlyList<ScheduledSnapshot> Snapshots)
{
    /// <summary>The snapshots that <see cref="SchedulePlanner.SetAsideMisdated"/> has removed from <see cref="Snapshots"/>.</summary>
    public IReadOnlyList<ScheduledSnapshot> Misdated { get; init; } = [];

    public DateTimeOffset? MisdatedUntil => Misdated.Max(snapshot => (DateTimeOffset?)snapshot.Due);

    public IReadOnlyList<string> Series => Spec.Group && Claims.Count > 0 ? [SchedulePlanner.GroupSeries] : Claims;
}

/// <summary>Decides which snapshots a schedule creates and deletes. It has no side effects.</summary>
internal static class SchedulePlanner
{
    public const string GroupSeries = "";

    private const int MaxNameLength = 253;

    /// <summary>Ends the name of a snapshot whose usual name a misdated one may have.</summary>
    private const string RepeatSuffix = "-2";

    /// <summary>At least so many snapshots stay that are not ready. The oldest stays too, because its upload may run.</summary>
    private const int NewestUnready = 2;

    /// <summary>A time in the future proves no run, so the last due one is made up.</summary>
    public static DateTimeOffset HandledUntil(SnapshotSchedule schedule, DateTimeOffset now) =>
        StoredTime.UnlessAhead(schedule.Status?.LastScheduleTime, now) ?? SucceededUntil(schedule, now);

    public static DateTimeOffset SucceededUntil(SnapshotSchedule schedule, DateTimeOffset now) =>
        StoredTime.UnlessAhead(schedule.Status?.LastSuccessTime, now)
        ?? StoredTime.UnlessAhead(schedule.Metadata.CreationTimestamp ?? now, now)
        ?? DateTimeOffset.UnixEpoch;

    /// <summary>
    /// A snapshot that was taken before its due time must neither displace newer data nor count as that run. It is not deleted for its
    /// date, because the present clock may be the wrong one. It expires after the snapshot that repeats its run.
    /// </summary>
    /// <param name="until">The stored <see cref="ScheduleInput.MisdatedUntil"/>. It identifies them after their time has come.</param>
    public static ScheduleInput SetAsideMisdated(ScheduleInput input, DateTimeOffset? until, DateTimeOffset now)
    {
        HashSet<(string, DateTimeOffset)> repeated = [.. input.Snapshots.Where(IsRepeat).Select(s => (s.Series, s.Due))];
        ILookup<bool, ScheduledSnapshot> misdated = input.Snapshots.ToLookup(s => StoredTime.IsAhead(s.Due, now)
            || (s.Due <= until && !IsRepeat(s) && (s.Due > input.HandledUntil || repeated.Contains((s.Series, s.Due)))));
        return input with { Snapshots = [.. misdated[false]], Misdated = [.. misdated[true]] };

        static bool IsRepeat(ScheduledSnapshot snapshot) => snapshot.Name.EndsWith(RepeatSuffix, StringComparison.Ordinal);
    }

    /// <summary>The snapshots of the run that is due, including those that exist. Of several missed runs, the last is due.</summary>
    public static IReadOnlyList<ScheduledSnapshot> DueRun(string schedule, ScheduleInput input, DateTimeOffset now) =>
        input.Timetable.Latest(input.HandledUntil, now) is { } due
            ? [.. input.Series.Select(series => new ScheduledSnapshot(NameOf(schedule, series, due, input.MisdatedUntil), series, due))]
            : [];

    /// <summary>A damaged snapshot displaces no intact one. It expires at its usual time, because it may be repaired.</summary>
    public static IReadOnlyList<ScheduledSnapshot> Expired(ScheduleInput input)
    {
        return [.. input.Snapshots.Except(KeptOf(input.Snapshots)).Except(KeptOf(input.Snapshots.Where(s => !s.IsDamaged)))];

        IEnumerable<ScheduledSnapshot> KeptOf(IEnumerable<ScheduledSnapshot> snapshots) =>
            snapshots.OrderByDescending(s => s.Due).GroupBy(s => s.Series).SelectMany(series => KeptOfSeries([.. series], input));
    }

    /// <summary>
    /// The snapshots that the passing of time alone has expired. Only their backups go at once. A tenant can write a schedule, labels and
    /// annotations, but no name. So only ready runs count that have their own name, and that were due under the present spec.
    /// </summary>
    public static IReadOnlySet<ScheduledSnapshot> Outlived(string schedule, ScheduleInput input, DateTimeOffset specChangeTime)
    {
        ScheduledSnapshot[] runs =
        [
            .. input.Snapshots
                .Where(s => s.IsReady && s.Due >= specChangeTime && s.Name == NameOf(schedule, s.Series, s.Due, misdatedUntil: null)
                    && input.Timetable.Next(s.Due.AddTicks(-1)) == s.Due)
                .DistinctBy(s => s.Name, StringComparer.Ordinal),
        ];
        HashSet<string> expired =
            [.. Expired(input with { Snapshots = [.. runs.Select(s => s with { Volumes = null })] }).Select(s => s.Name)];
        return runs.Where(s => expired.Contains(s.Name)).ToHashSet();
    }

    /// <summary>The snapshots of selected claims that no ready one has superseded, oldest first.</summary>
    public static IReadOnlyList<ScheduledSnapshot> Awaited(ScheduleInput input)
    {
        ILookup<string, ScheduledSnapshot> bySeries = input.Snapshots.OrderByDescending(s => s.Due).ToLookup(s => s.Series);
        return [.. input.Series.SelectMany(series => bySeries[series].TakeWhile(s => !s.IsReady)).OrderBy(s => s.Due)];
    }

    /// <summary>How long ago the oldest run without a ready snapshot was due.</summary>
    public static TimeSpan Overdue(ScheduleInput input, DateTimeOffset now)
    {
        DateTimeOffset oldest = Awaited(input).Select(s => s.Due).Append(input.Timetable.Next(input.HandledUntil)).Min();
        return oldest < now ? now - oldest : TimeSpan.Zero;
    }

    /// <summary>Null if a selected claim has no snapshot that is ready and undamaged.</summary>
    public static DateTimeOffset? LastSuccess(ScheduleInput input)
    {
        ILookup<string, DateTimeOffset> ready = input.Snapshots.Where(s => s.IsReady && !s.IsDamaged).ToLookup(s => s.Series, s => s.Due);
        return input.Series.Count > 0 && input.Series.All(ready.Contains) ? input.Series.Min(series => ready[series].Max()) : null;
    }

    public static (int Count, Func<DateTime, (int, int)> Period)[] PeriodRules(Retention keep) =>
    [
        (keep.Daily, day => (day.Year, day.DayOfYear)),
        (keep.Weekly, day => (ISOWeek.GetYear(day), ISOWeek.GetWeekOfYear(day))),
        (keep.Monthly, day => (day.Year, day.Month)),
    ];

    /// <summary>
    /// The rules apply separately to the snapshots of volumes that have left the series. A former group or set of disks keeps only its
    /// newest, because it takes room on the volumes that have stayed.
    /// </summary>
    private static IEnumerable<ScheduledSnapshot> KeptOfSeries(ScheduledSnapshot[] newestFirst, ScheduleInput input)
    {
        string[] present = [.. VolumesOf(newestFirst[0])];

        // A run that lacks a volume by mistake never becomes ready, and must not expire the history.
        bool isReplaced = newestFirst.FirstOrDefault(s => s.IsReady) is { } latest && !HasFormer(latest);
        return newestFirst.GroupBy(s => HasFormer(s) ? s.Volumes : null)
            .SelectMany(same => same.Key is not null && isReplaced
                && (same.First().Series == GroupSeries || VolumesOf(same.First()).Any(present.Contains))
                ? same.Where(s => s.IsReady).Take(1)
                : Kept([.. same], input));

        bool HasFormer(ScheduledSnapshot snapshot) => VolumesOf(snapshot).Except(present, StringComparer.Ordinal).Any();

        static string[] VolumesOf(ScheduledSnapshot snapshot) => snapshot.Volumes?.Split(',') ?? [];
    }

    private static IEnumerable<ScheduledSnapshot> Kept(ScheduledSnapshot[] newestFirst, ScheduleInput input)
    {
        Retention keep = input.Spec.Keep;
        ScheduledSnapshot[] ready = [.. newestFirst.Where(s => s.IsReady)];
        ScheduledSnapshot[] awaited = [.. newestFirst.TakeWhile(s => !s.IsReady)];
        return
        [
            .. awaited.Take(Math.Max(NewestUnready, keep.Last)), .. awaited.TakeLast(1), .. ready.Take(keep.Last),
            .. PeriodRules(keep)
                .SelectMany(rule => ready.DistinctBy(s => rule.Period(input.Timetable.LocalTimeOf(s.Due))).Take(rule.Count)),
        ];
    }

    /// <summary>The name of a schedule has no dot, so two schedules never choose the same name.</summary>
    private static string NameOf(string schedule, string series, DateTimeOffset due, DateTimeOffset? misdatedUntil)
    {
        string time = due.UtcDateTime.ToString("yyyyMMdd-HHmm", CultureInfo.InvariantCulture) + (due <= misdatedUntil ? RepeatSuffix : "");
        string name = series == GroupSeries ? $"{schedule}.{time}" : $"{schedule}.{series}.{time}";
        return name.Length <= MaxNameLength ? name : $"{schedule}.{VolumeFill.IdOf(series)}.{time}";
    }
}
