using Colo.Contracts;

namespace Colo.Operator.Schedules;

/// <summary>Predicts how many snapshots a schedule keeps. The sum of its rules is too high, because they share snapshots.</summary>
internal static class RetentionForecast
{
    /// <summary>The rules share more snapshots on some days of a year than on others.</summary>
    private const int ComparedDays = 366;

    /// <summary>True if the schedule keeps at least this many snapshots of a claim on some day, after it has run for long.</summary>
    public static bool Reaches(int count, Retention keep, Timetable timetable)
    {
        if (keep.Last + keep.Daily + keep.Weekly + keep.Monthly < count)
        {
            return false;
        }

        // At the end of a day, `last` reaches back the fewest days. Each other rule keeps only final snapshots of days.
        int daysOfLast = (int)Math.Ceiling((double)keep.Last / timetable.RunsOnADueDay());
        DateTime[] newestFirst = [.. timetable.DueDays().Take((31 * count) + ComparedDays).Reverse()];
        (int Count, int[] Ends)[] rules =
        [
            .. SchedulePlanner.PeriodRules(keep).Select(rule =>
                (rule.Count, Enumerable.Range(0, newestFirst.Length).DistinctBy(day => rule.Period(newestFirst[day])).ToArray())),
        ];
        return Enumerable.Range(0, ComparedDays).Any(today => keep.Last + KeptDays(today).Count(day => day >= today + daysOfLast) >= count);

        IEnumerable<int> KeptDays(int today) =>
            rules.SelectMany(rule => rule.Ends.SkipWhile(day => day <= today).Prepend(today).Take(rule.Count)).Distinct();
    }
}
