using System.Globalization;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Operator.Tests.Provisioning;

// SnapshotSchedules. Each is due once a year and has missed several runs, so no test waits for the clock.
public sealed partial class ProvisionerTests
{
    private const string Schedules = "/apis/colo.dev/v1alpha1/namespaces/default/snapshotschedules";

    private static readonly int Year = DateTime.UtcNow.Year;

    private string Schedule => $"{Schedules}/{name}";

    [Fact]
    public async Task A_schedule_makes_up_one_missed_run_deletes_the_oldest_snapshot_and_leaves_the_others_behind()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();
        await CreatePastRunsAsync(Year - 4, Year - 3);

        await ResumeScheduleAsync();

        JsonNode status = (await ScheduleSucceedsAsync())["status"]!;
        ((DateTimeOffset)status["nextScheduleTime"]!).Year.ShouldBe(Year + 1);
        ((DateTimeOffset?)status["specChangeTime"]).ShouldNotBeNull("resuming it has changed the spec");
        (await OverdueSecondsAsync()).ShouldBe(0);
        await cluster.GoneAsync($"{VolumeSnapshots}/{name}-{Year - 4}");
        await cluster.DeleteAsync(Schedule);
        await Eventually.TrueAsync(async () => await OverdueSecondsAsync() is null, "the schedule has no metric");
        JsonNode[] left = await ItemsAsync($"{VolumeSnapshots}?labelSelector=colo.dev/schedule%3D{name}");
        left.Select(snapshot => (string?)snapshot["metadata"]!["name"]).ShouldBe(
            [$"{name}-{Year - 3}", $"{name}.{name}.{Year}0101-0000", $"{name}.{name}-b.{Year}0101-0000"], ignoreOrder: true);
        left.ShouldAllBe(snapshot => snapshot["metadata"]!["ownerReferences"] == null);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_schedule_keeps_an_intact_snapshot_beside_a_newer_one_with_a_damaged_backup()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();
        await CreatePastRunsAsync(Year - 1);
        JsonNode newest = (await OwnSnapshotsAsync()).ShouldHaveSingleItem()["metadata"]!;
        await CreatePastRunsAsync(Year - 3, Year - 2);
        await cluster.PatchAsync(
            $"/apis/colo.dev/v1alpha1/namespaces/{newest["namespace"]}/replicatedvolumesnapshots/{newest["name"]}/status",
            """{"status": {"backup": {"damage": {"reason": "NoSuchBackup", "message": "gone"} } } }""");

        await ResumeScheduleAsync(""" "keep": {"last": 1} """, lastRunInYears: 0);

        await UntilAsync(Schedule, s => (string?)s["status"]!["conditions"]![0]!["reason"] == "Scheduled", "it has run");
        (await ItemsAsync($"{VolumeSnapshots}?labelSelector=colo.dev/schedule%3D{name}")).Select(snapshot => snapshot["metadata"]!)
            .Where(metadata => metadata["deletionTimestamp"] is null).Select(metadata => (string?)metadata["name"])
            .ShouldBe([$"{name}-{Year - 2}", $"{name}-{Year - 1}"]);
        await cluster.DeleteAsync(Schedule);
    }

    [Fact]
    public async Task A_schedule_runs_after_the_clock_was_ahead_and_its_condition_warns()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();
        await CreateSnapshotAsync($"{name}-ahead", $$"""
            "metadata": {"name": "{{name}}-ahead", "labels": {"colo.dev/schedule": "{{name}}"},
                         "annotations": {"colo.dev/scheduled-at": "{{Year + 5}}-01-01T00:00:00Z"} }
            """);

        await ResumeScheduleAsync(""" "keep": {"last": 64} """, lastRunInYears: 5);

        JsonNode status = (await ScheduleSucceedsAsync())["status"]!;
        ((DateTimeOffset)status["misdatedUntil"]!).UtcDateTime.Year.ShouldBe(Year + 5);
        ((string?)status["conditions"]![0]!["reason"]).ShouldBe("KeepsTooMany");
        ((string)status["conditions"]![0]!["message"]!).ShouldMatch($"holds at most 64.* {name}-ahead are dated in the future");

        await cluster.DeleteAsync($"{VolumeSnapshots}/{name}-ahead");
        await cluster.PatchAsync(Schedule, """{"spec": {"keep": {"last": 63} } }""");
        await UntilAsync(
            Schedule,
            s => (string?)s["status"]!["conditions"]![0]!["message"] == "Selected claims: 2" && s["status"]!["misdatedUntil"] is null,
            "the warnings end");
        await cluster.DeleteAsync(Schedule);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_schedule_may_keep_any_number_of_snapshots_that_leave_the_nodes()
    {
        await using SnapshotController controller =
            await PrepareSnapshotsAsync(Block, """ "parameters": {"keepLocal": "false", "backupTarget": "offsite"} """);
        await CreateLabelledPairAsync();

        await ResumeScheduleAsync(""" "keep": {"last": 100} """, lastRunInYears: 0);

        await UntilAsync(Schedule, s => (string?)s["status"]!["conditions"]![0]!["reason"] == "Scheduled", "it has no warning");
        await cluster.DeleteAsync(Schedule);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_schedule_that_is_too_large_to_read_is_overdue()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await cluster.CreateAsync(Schedules, $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "SnapshotSchedule", "metadata": {"name": "{{name}}"},
             "spec": {"cron": "@yearly", "keep": {"last": 1}, "selector": {"matchLabels": {"{{new string('a', 200_000)}}": "b"} } } }
            """);

        await Eventually.TrueAsync(async () => await OverdueSecondsAsync() > 0, "it is overdue");
        await cluster.DeleteAsync(Schedule);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_schedule_with_group_creates_one_group_snapshot()
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block);
        await CreateLabelledPairAsync();

        await ResumeScheduleAsync(""" "group": true """);

        await ScheduleSucceedsAsync();
        await IsReadyAsync($"{GroupSnapshots}/{name}.{Year}0101-0000");
        (await OwnSnapshotsAsync()).ShouldHaveSingleItem()["spec"]!["groupSize"]!.GetValue<int>().ShouldBe(2);
        await cluster.DeleteAsync(Schedule);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(""" "cron": "61 * * * *" """, "InvalidSpec")]
    [InlineData(""" "selector": {"matchExpressions": [{"key": "typo", "operator": "Exists"}]} """, "NoClaims")]
    [InlineData("", "SnapshotFailed")]
    public async Task A_schedule_that_fails_says_why_and_is_overdue(string fields, string reason)
    {
        await using SnapshotController controller = await PrepareSnapshotsAsync(Block, """ "parameters": {"keepLocal": "no"} """);
        await CreateLabelledPairAsync();

        await ResumeScheduleAsync(fields);

        await UntilAsync(Schedule, s => (string?)s["status"]?["conditions"]?[0]?["reason"] == reason, reason);
        (await OverdueSecondsAsync()).ShouldNotBeNull().ShouldBeGreaterThan(0);
        await cluster.DeleteAsync(Schedule);
    }

    [Theory]
    [InlineData(""" "keep": {"last": 0} """, "would keep no snapshot")]
    [InlineData(""" "backupTarget": "offsite" """, "className excludes backupTarget")]
    [InlineData(""" "className": null, "keepLocal": false """, "only with backupTarget")]
    [InlineData(""" "className": null, "vms": {} """, "vms excludes selector")]
    public async Task A_schedule_that_can_never_run_is_refused(string fields, string cause)
    {
        await using SnapshotController controller = await SnapshotController.StartAsync(cluster);

        (await Should.ThrowAsync<InvalidOperationException>(() => ResumeScheduleAsync(fields))).Message.ShouldContain(cause);
    }

    private async Task CreatePastRunsAsync(params int[] years)
    {
        foreach (int year in years)
        {
            await CreateSnapshotAsync($"{name}-{year}", $$"""
                "metadata": {"name": "{{name}}-{{year}}", "labels": {"colo.dev/schedule": "{{name}}"},
                             "annotations": {"colo.dev/scheduled-at": "{{year}}-01-01T00:00:00Z"} }
                """);
            await ReadyContentAsync($"{name}-{year}");
        }
    }

    private async Task ResumeScheduleAsync(string fields = "", int lastRunInYears = -3)
    {
        string spec = $$"""
            {"selector": {"matchLabels": {"app": "{{name}}"} }, "cron": "@yearly", "className": "{{name}}", "keep": {"last": 2},
             "suspend": true}
            """;
        await cluster.CreateAsync(Schedules, $$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "SnapshotSchedule", "metadata": {"name": "{{name}}"},
             "spec": {{With(spec, fields)}} }
            """);
        await UntilAsync(Schedule, s => (string?)s["status"]?["conditions"]?[0]?["reason"] == "Suspended", "it is suspended");
        await cluster.PatchAsync($"{Schedule}/status", $$"""
            {"status": {"lastScheduleTime": "{{Year + lastRunInYears}}-01-01T00:00:00Z",
                        "lastSuccessTime": "{{Year - 3}}-01-01T00:00:00Z"} }
            """);
        await cluster.PatchAsync(Schedule, """{"spec": {"suspend": false} }""");
    }

    private Task<JsonNode> ScheduleSucceedsAsync() =>
        UntilAsync(Schedule, s => ((DateTimeOffset?)s["status"]?["lastSuccessTime"])?.UtcDateTime.Year == Year, "this year's run succeeds");

    private async Task<double?> OverdueSecondsAsync()
    {
        using MemoryStream text = new();
        await Prometheus.Metrics.DefaultRegistry.CollectAndExportAsTextAsync(text, Token);
        string series = $"colo_snapshot_schedule_overdue_seconds{{namespace=\"default\",schedule=\"{name}\"}} ";
        return Encoding.UTF8.GetString(text.ToArray()).Split('\n').FirstOrDefault(l => l.StartsWith(series, StringComparison.Ordinal))
            is { } line ? double.Parse(line[series.Length..], CultureInfo.InvariantCulture) : null;
    }
}
