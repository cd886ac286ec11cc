using System.Globalization;
using Colo.Contracts;
using Colo.Operator.Cluster;
using Colo.Operator.Schedules;

namespace Colo.Operator.Tests.Schedules;

public sealed class SchedulePlannerTests
{
    /// <summary>A Wednesday.</summary>
    private static readonly DateTimeOffset Now = At("2030-03-13T12:10Z");

    [Theory]
    [InlineData("30 2 * * *", "Europe/Berlin", "2030-01-01T12:00Z", "2030-01-02T01:30Z")]
    [InlineData("30 2 * * *", "Europe/Berlin", "2030-03-30T12:00Z", "2030-03-31T01:00Z")]
    [InlineData("30 2 * * *", "Europe/Berlin", "2030-10-26T12:00Z", "2030-10-27T00:30Z")]
    [InlineData("30 2 * * *", "Europe/Berlin", "2030-10-27T01:10Z", "2030-10-28T01:30Z")]
    [InlineData("@hourly", "Asia/Kolkata", "2030-01-01T12:00Z", "2030-01-01T12:30Z")]
    [InlineData(" 30\t2\u00a0*  * *\n", "Europe/Berlin\n", "2030-01-01T12:00Z", "2030-01-02T01:30Z")]
    [InlineData("0 0 1-7 * MON", "UTC", "2030-01-01T12:00Z", "2030-01-07T00:00Z")]
    public void A_run_is_due_once_at_its_local_time(string cron, string zone, string after, string due) =>
        Timetable.Parse(cron, zone).Next(At(after)).ShouldBe(At(due));

    [Theory]
    [InlineData("* * * *", "UTC", "five fields")]
    [InlineData("0 * * * * *", "UTC", "five fields")]
    [InlineData("H * * * *", "UTC", "five fields")]
    [InlineData(" ", "UTC", "five fields")]
    [InlineData("0 0 30 2 *", "UTC", "does not exist")]
    [InlineData("@every_second", "UTC", "once a minute")]
    [InlineData("@daily", "../etc/passwd", "spec.timeZone")]
    [InlineData("CRON_TZ=Asia/Tokyo 0 0 * * *", "UTC", "spec.timeZone")]
    public void A_wrong_cron_or_zone_is_named(string cron, string zone, string text) =>
        Should.Throw<FormatException>(() => Timetable.Parse(cron, zone)).Message.ShouldContain(text);

    [Theory]
    [InlineData("* * * * *", "2030-03-13T12:10Z")]
    [InlineData("0,1 3 * * *", "2030-03-13T03:01Z")]
    [InlineData("@yearly", "2030-01-01T00:00Z")]
    public void Only_the_last_of_the_missed_runs_is_made_up(string cron, string due)
    {
        ScheduleInput input = Input(new() { Last = 1 }) with { Timetable = Timetable.Parse(cron, "UTC"), HandledUntil = Now.AddYears(-20) };

        SchedulePlanner.DueRun("s", input, Now).ShouldHaveSingleItem().Due.ShouldBe(At(due));
        SchedulePlanner.DueRun("s", input with { HandledUntil = At(due) }, Now).ShouldBeEmpty();
    }

    [Fact]
    public void Claims_with_the_longest_names_get_different_valid_names()
    {
        ScheduleInput input = Input(new()) with { Claims = [new('a', 253), new string('a', 252) + "b"], HandledUntil = Hour(1) };

        SchedulePlanner.DueRun("s", input, Now).Select(s => s.Name).Where(name => name.Length <= 253).Distinct().Count().ShouldBe(2);
    }

    [Fact]
    public void Each_rule_keeps_the_newest_snapshot_of_its_periods()
    {
        ScheduleInput input = Input(new() { Last = 2, Daily = 3, Weekly = 3, Monthly = 3 }, [.. Enumerable.Range(0, 2000).Select(Ready)]);

        input.Snapshots.Except(SchedulePlanner.Expired(input)).Select(s => s.Due).ShouldBe(new[]
        {
            "03-13T12", "03-13T11", "03-12T23", "03-11T23", "03-10T23", "03-03T23", "02-28T23", "01-31T23",
        }.Select(time => At($"2030-{time}:00Z")));
    }

    [Fact]
    public void A_day_ends_at_midnight_in_the_schedules_zone()
    {
        ScheduleInput input = Input(new() { Daily = 2 }, [.. Enumerable.Range(0, 48).Select(Ready)]) with
        {
            Timetable = Timetable.Parse("@hourly", "Asia/Tokyo"),
        };

        input.Snapshots.Except(SchedulePlanner.Expired(input)).Last().Due.ShouldBe(At("2030-03-12T14:00Z"));
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    public void A_damaged_snapshot_displaces_no_intact_one_and_expires_at_its_usual_time(int last, int weekly) =>
        SchedulePlanner.Expired(Input(
            new() { Last = last, Weekly = weekly }, [.. Enumerable.Range(0, 4).Select(age => Ready(age) with { IsDamaged = age < 2 })]))
            .Select(s => s.Name).ShouldBe(["1", "3"]);

    [Fact]
    public void A_claim_that_was_created_again_displaces_no_snapshot_of_the_former_one() =>
        SchedulePlanner.Expired(Input(new() { Last = 1 }, Ready(0), Ready(1), Ready(2) with { Volumes = "former" })).ShouldBe([Ready(1)]);

    [Theory]
    [InlineData("", "a,b,c")]
    [InlineData("", "a,c")]
    [InlineData("vm", "a")]
    public void A_group_or_VM_that_changes_its_volumes_does_not_keep_a_second_set_of_snapshots(string series, string present) =>
        SchedulePlanner.Expired(Input(
            new() { Last = 2 },
            [.. Enumerable.Range(0, 4).Select(age => Ready(age) with { Series = series, Volumes = age == 0 ? present : "a,b" })]))
            .Select(s => s.Name).ShouldBe(["2", "3"]);

    [Fact]
    public void A_run_that_lacks_a_volume_and_is_not_ready_expires_nothing() => SchedulePlanner.Expired(Input(
        new() { Last = 2 }, Unready(0) with { Volumes = "a" }, Ready(1) with { Volumes = "a,b" }, Ready(2) with { Volumes = "a,b" }))
        .ShouldBeEmpty();

    [Fact]
    public void The_last_snapshots_stay_while_their_backups_fail() =>
        SchedulePlanner.Expired(Input(new() { Last = 4 }, [.. Enumerable.Range(0, 6).Select(Unready)])).ShouldBe([Unready(4)]);

    [Fact]
    public void Snapshots_that_are_not_ready_neither_displace_ready_ones_nor_pile_up()
    {
        ScheduleInput input = Input(new() { Last = 2 }, [.. Enumerable.Range(0, 5).Select(Unready), Ready(5), Unready(6), Ready(7)]);

        SchedulePlanner.Expired(input).ShouldBe([Unready(2), Unready(3), Unready(6)]);
    }

    [Fact]
    public void The_snapshots_of_one_claim_do_not_displace_those_of_another() =>
        SchedulePlanner.Expired(Input(new() { Last = 1 }, Ready(0), Ready(1), Ready(9) with { Series = "deleted" })).ShouldBe([Ready(1)]);

    [Fact]
    public void A_schedule_is_overdue_since_the_oldest_run_that_lacks_a_ready_snapshot()
    {
        ScheduleInput healthy = Input(new(), Ready(0), Unready(1), Unready(9) with { Series = "deleted" });
        ScheduleInput uploading =
            Input(new(), Unready(0), Unready(1), Ready(2), Ready(0) with { Series = "b" }) with { Claims = ["a", "b"] };

        SchedulePlanner.Overdue(healthy, Now).ShouldBe(TimeSpan.Zero);
        SchedulePlanner.Overdue(healthy with { HandledUntil = Hour(3) }, Now).ShouldBe(Now - Hour(2));
        SchedulePlanner.Overdue(uploading, Now).ShouldBe(Now - Hour(1));
        SchedulePlanner.LastSuccess(uploading).ShouldBe(Hour(2));
        SchedulePlanner.LastSuccess(healthy with { Snapshots = [Ready(0) with { IsDamaged = true }, Ready(1)] }).ShouldBe(Ready(1).Due);
    }

    [Theory]
    [InlineData(LabelOperator.In, "db", true)]
    [InlineData(LabelOperator.In, null, false)]
    [InlineData(LabelOperator.NotIn, "db", false)]
    [InlineData(LabelOperator.NotIn, null, true)]
    [InlineData(LabelOperator.Exists, "web", true)]
    [InlineData(LabelOperator.DoesNotExist, "web", false)]
    public void A_selector_means_what_it_means_in_Kubernetes(LabelOperator relation, string? label, bool isSelected) =>
        LabelSelectors.Selects(
            new() { MatchExpressions = [new() { Key = "app", Operator = relation, Values = ["db"] }] },
            label is null ? null : new Dictionary<string, string> { ["app"] = label }).ShouldBe(isSelected);

    [Theory]
    [InlineData(-1000)]
    [InlineData(5)]
    public void After_the_clock_was_ahead_each_run_takes_new_data_and_is_overdue_until_that_is_ready(int createdInHours)
    {
        SnapshotSchedule schedule = new()
        {
            Metadata = new() { Name = "s", CreationTimestamp = Now.AddHours(createdInHours) },
            Spec = Input(new() { Last = 2 }).Spec,
            Status = new(),
        };
        List<ScheduledSnapshot> existing = [];
        ScheduledSnapshot[] misdated = [Run(6), Run(7)];
        ScheduledSnapshot previous = Run(0);

        for (int hour = 1; hour < 12; hour++)
        {
            ScheduledSnapshot taken = Run(hour);
            existing.Except(misdated).ShouldBe([previous, taken]);
            misdated.Where(s => s.Due >= taken.Due).ShouldBeSubsetOf(existing);
            previous = taken;
        }

        existing.Count.ShouldBe(2);
        schedule.Status.MisdatedUntil.ShouldBeNull();

        ScheduledSnapshot Run(int hour)
        {
            DateTimeOffset now = Now.AddHours(hour);
            ScheduledSnapshot created = SchedulePlanner.DueRun("s", Observe(now), now).ShouldHaveSingleItem();
            existing.ShouldNotContain(s => s.Name == created.Name);
            existing.Add(created);
            schedule = schedule with { Status = schedule.Status! with { LastScheduleTime = created.Due } };
            SchedulePlanner.Overdue(Observe(now), now).ShouldBe(now - created.Due);
            existing[^1] = created with { IsReady = true };
            SchedulePlanner.LastSuccess(Observe(now)).ShouldBe(created.Due);
            return existing[^1];
        }

        ScheduleInput Observe(DateTimeOffset now)
        {
            ScheduleInput input =
                Input(schedule.Spec.Keep, [.. existing]) with { HandledUntil = SchedulePlanner.HandledUntil(schedule, now) };
            input = SchedulePlanner.SetAsideMisdated(input, schedule.Status!.MisdatedUntil, now);
            existing.RemoveAll(SchedulePlanner.Expired(input).Contains);
            schedule = schedule with { Status = schedule.Status with { MisdatedUntil = input.MisdatedUntil } };
            return input;
        }
    }

    [Theory]
    [InlineData("0 */6 * * *", 9, 7, 4, 3)]
    [InlineData("@daily", 40, 40, 0, 0)]
    [InlineData("0 1,2 * * 1-5", 0, 10, 5, 0)]
    [InlineData("@weekly", 1, 9, 9, 12)]
    [InlineData("@yearly", 0, 0, 0, 64)]
    public void The_forecast_is_the_most_that_retention_keeps(string cron, int last, int daily, int weekly, int monthly)
    {
        Retention keep = new() { Last = last, Daily = daily, Weekly = weekly, Monthly = monthly };
        ScheduleInput input = Input(keep) with { Timetable = Timetable.Parse(cron, "UTC") };
        int most = 0;
        DateTimeOffset due = Now;
        for (int run = 0; run < 600 && due.Year < 2098; run++)
        {
            due = input.Timetable.Next(due);
            input = input with { Snapshots = [.. input.Snapshots, Ready(0) with { Due = due }] };
            input = input with { Snapshots = [.. input.Snapshots.Except(SchedulePlanner.Expired(input))] };
            most = Math.Max(most, input.Snapshots.Count);
        }

        RetentionForecast.Reaches(most, keep, input.Timetable).ShouldBeTrue();
        RetentionForecast.Reaches(most + 1, keep, input.Timetable).ShouldBeFalse();
    }

    [Theory]
    [InlineData("0 0 1 * MON", true)]
    [InlineData("0 0 */2 * 1", true)]
    [InlineData("0 0 1 * *", false)]
    [InlineData("0 0 ? * 1", false)]
    [InlineData("@weekly", false)]
    public void The_condition_says_if_a_day_must_match_both_fields(string cron, bool says)
    {
        VolumeCondition ready = ScheduleCondition.Of(Input(new()) with { Timetable = Timetable.Parse(cron, "UTC") }, null, null, Now);

        (ready.Status, ready.Reason, ready.Message.Contains("must match both", StringComparison.Ordinal))
            .ShouldBe(("True", "Scheduled", says));
    }

    [Theory]
    [InlineData("shop.", true)]
    [InlineData("shop, web", true)]
    [InlineData("\uff53hop", true)]
    [InlineData("Shop_1.a-b", false)]
    [InlineData("", false)]
    public void The_condition_names_a_value_that_no_label_can_have(string value, bool isNamed)
    {
        ClaimSelector selector = new() { MatchExpressions = [new() { Key = "app", Operator = LabelOperator.In, Values = ["db", value] }] };
        ScheduleInput input = Input(new());

        ScheduleCondition.Of(input with { Spec = input.Spec with { Selector = selector } }, null, null, Now)
            .Message.Contains($"'{value}'", StringComparison.Ordinal).ShouldBe(isNamed);
    }

    [Theory]
    [InlineData(0, "Scheduled")]
    [InlineData(1, "Late")]
    public void A_schedule_is_late_if_a_run_has_had_no_ready_snapshot_for_an_hour(int hoursAgo, string reason) =>
        ScheduleCondition.Of(Input(new(), Ready(2), Unready(hoursAgo)), null, null, Now).Reason.ShouldBe(reason);

    [Fact]
    public void Only_a_run_that_later_runs_of_the_same_spec_have_displaced_is_outlived()
    {
        ScheduledSnapshot old = RunAt(Hour(5)), newer = RunAt(Hour(2));
        Outlived(Hour(5), old, newer).ShouldBe([old]);

        Outlived(Hour(4), old, newer).ShouldBeEmpty("the spec has changed since");
        Outlived(Hour(5), old with { Name = "relabelled" }, newer).ShouldBeEmpty("it is no run of this schedule");
        Outlived(Hour(5), old with { IsReady = false, IsPartial = true }, newer).ShouldBeEmpty("a member was added or deleted");
        Outlived(Hour(5), old, newer with { Name = "forged" }).ShouldBeEmpty("no run displaces it");
        Outlived(Hour(5), old, RunAt(Hour(5).AddMinutes(1))).ShouldBeEmpty("no run was due then");
        Outlived(Hour(5), old, old with { IsStandard = true }).ShouldBeEmpty("a name counts once");

        static ScheduledSnapshot RunAt(DateTimeOffset due) =>
            new($"s.a.{due.ToString("yyyyMMdd-HHmm", CultureInfo.InvariantCulture)}", "a", due, IsReady: true);

        static IEnumerable<ScheduledSnapshot> Outlived(DateTimeOffset changed, params ScheduledSnapshot[] snapshots) =>
            SchedulePlanner.Outlived("s", Input(new() { Last = 1 }, snapshots), changed);
    }

    private static ScheduleInput Input(Retention keep, params ScheduledSnapshot[] snapshots) =>
        new(new() { Cron = "@hourly", Keep = keep }, Timetable.Parse("@hourly", "UTC"), Hour(0), ["a"], snapshots);

    private static ScheduledSnapshot Ready(int hoursAgo) => Unready(hoursAgo) with { IsReady = true };

    private static ScheduledSnapshot Unready(int hoursAgo) => new($"{hoursAgo}", "a", Hour(hoursAgo));

    private static DateTimeOffset Hour(int hoursAgo) => Now.AddMinutes(-10).AddHours(-hoursAgo);

    private static DateTimeOffset At(string time) => DateTimeOffset.Parse(time, CultureInfo.InvariantCulture);
}
