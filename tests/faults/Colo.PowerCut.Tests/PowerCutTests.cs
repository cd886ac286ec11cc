using Colo.Replication;
using System.Diagnostics;
using System.Globalization;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>Records the file changes of two or three agents, and cuts the power at and between their flushes.</summary>
[Collection("one recording at a time")]
public sealed class PowerCutTests(ITestOutputHelper output)
{
    private const long SizeBytes = 4 << 20;
    private const long ExtentBytes = 4 << 20;

    /// <summary>Default number of power cuts per recording. The run takes a minute, including the recordings.</summary>
    private const int UsualPoints = 60;

    /// <summary>Each of these cuts starts three agents and two resyncs.</summary>
    private const int UsualPointsOfThree = 4;
    private const string PointsVariable = "COLO_POWERCUT_POINTS";

    /// <summary>If not 0, every flush point is cut as well.</summary>
    private const string EveryVariable = "COLO_POWERCUT_EVERY";
    private const string SeedVariable = "COLO_POWERCUT_SEED";

    [Theory]
    [InlineData(BufferMedium.Memory, RecoveryPoint.LatestWrite)]
    [InlineData(BufferMedium.Disk, RecoveryPoint.LastCheckpoint)]
    public Task Whatever_a_power_cut_leaves_is_recovered_to_what_was_flushed_or_refused(BufferMedium medium, RecoveryPoint recoveryPoint) =>
        RecordAndCutAsync(medium, recoveryPoint, hasLargeWrites: false);

    [Fact]
    public async Task Flushed_writes_that_bypass_the_page_cache_survive_a_power_cut()
    {
        string type = (await Tool.RunAsync("stat", "--file-system", "--format=%T", Path.GetTempPath())).EnsureSuccess().Trim();
        Assert.SkipUnless(type is "ext2/ext3" or "xfs", "TMPDIR must be on ext4 or XFS");
        await RecordAndCutAsync(BufferMedium.Disk, RecoveryPoint.LatestWrite, hasLargeWrites: true);
    }

    private async Task RecordAndCutAsync(BufferMedium medium, RecoveryPoint recoveryPoint, bool hasLargeWrites)
    {
        int points = Number(PointsVariable, UsualPoints);
        int seed = Number(SeedVariable, Random.Shared.Next());
        string root = new TempDirectory(onTmpfs: !hasLargeWrites).Path;
        long start = Stopwatch.GetTimestamp();
        RecordedRun run = await RecordAsync(root, medium, recoveryPoint, seed, hasLargeWrites);
        (!hasLargeWrites || HasDirectWrite(run.Log)).ShouldBeTrue("no write has bypassed the page cache");
        TimeSpan recording = Stopwatch.GetElapsedTime(start);
        CutPlan plan = new(run, new Random(seed), points, IsEveryFlushPointAsked, _ => true);
        Dictionary<string, int> done = new(StringComparer.Ordinal);
        int overlays;
        using (Machine machine = new(run))
        {
            RecoveryChecker checker = new(run, machine);
            int point = 0;
            foreach (Cut cut in plan.Cuts())
            {
                bool isFlushPoint = IsEveryFlushPointAsked && point < plan.FlushPoints;
                bool isOfOverlays = !isFlushPoint && point % 8 == 7;
                bool isOfBoth = !isFlushPoint && point % 16 == 6 && run.IsPair(cut.Step);
                string where = $"seed {seed}, point {point} of {medium} {recoveryPoint}; the recording is kept in {root}";
                string? fault = isOfBoth ? await checker.PairFaultAsync(cut, ResyncMode.Full)
                    : isOfOverlays ? null
                    : await checker.FaultAsync(cut);
                fault.ShouldBeNull(where);
                if (isFlushPoint || isOfOverlays)
                {
                    (await checker.OverlayFaultAsync(cut with { Kind = CutKind.ProcessDeath }, medium)).ShouldBeNull(where);
                }

                string what = isOfBoth ? "of both nodes, brought in sync again" : isOfOverlays ? "of overlays only" : $"{cut.Kind}";
                done[what] = done.GetValueOrDefault(what) + 1;
                point++;
            }

            overlays = checker.OverlaysChecked;
        }

        Directory.Delete(root, recursive: true);
        plan.Covered.ShouldBe(IsEveryFlushPointAsked ? plan.FlushPoints : plan.Covered);
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"""
            {medium}, {recoveryPoint}, seed {seed}: {run.Log.Calls.Count} calls recorded in {recording.TotalSeconds:F1} s,
            {run.Files.Changes} changes of files,
            {run.History.Changes} changes and {run.History.Flushes} flushes of the guest.
            {plan.FlushPoints} flush points,
            {plan.Covered} of them cut; {done.Values.Sum()} cuts in {Stopwatch.GetElapsedTime(start).TotalSeconds:F1} s:
            {Counts(done)}; {overlays} pairs of overlays checked
            """));
    }

    [Fact, Trait("Sample", "ci")]
    public Task After_an_outage_and_a_power_cut_what_differs_is_known_and_both_disks_become_equal() => CutOutageAsync(overwrites: false);

    [Fact]
    public Task A_power_cut_causes_no_alarm_about_blocks_whose_stored_checksums_are_outdated() => CutOutageAsync(overwrites: true);

    private async Task CutOutageAsync(bool overwrites)
    {
        int points = Number(PointsVariable, UsualPoints) / 3;
        int seed = Number(SeedVariable, Random.Shared.Next());
        string root = new TempDirectory(onTmpfs: true).Path;
        long start = Stopwatch.GetTimestamp();
        RecordedRun run = await RecordOutageAsync(root, seed, overwrites);
        CutPlan plan = new(run, new Random(seed), points, IsEveryFlushPointAsked, run.IsPair);
        Dictionary<string, int> resyncs;
        int made = 0;
        using (Machine machine = new(run))
        {
            RecoveryChecker checker = new(run, machine);
            foreach (Cut cut in plan.Cuts())
            {
                (await checker.PairFaultAsync(cut, ResyncMode.Unspecified))
                    .ShouldBeNull($"seed {seed}, point {made}; the recording is kept in {root}");
                made++;
            }

            resyncs = checker.Resyncs;
        }

        Directory.Delete(root, recursive: true);
        resyncs.ShouldContainKey("Bitmap", "not everything is copied each time");
        plan.Covered.ShouldBe(IsEveryFlushPointAsked ? plan.FlushPoints : plan.Covered);
        output.WriteLine(
            $"outage, seed {seed}: {run.Log.Calls.Count} calls, {plan.FlushPoints} flush points, {plan.Covered} of them cut; "
            + $"{made} cuts in "
            + $"{Stopwatch.GetElapsedTime(start).TotalSeconds:F1} s; resyncs: {Counts(resyncs)}");
    }

    [Fact, Trait("Sample", "ci"), Trait("Copies", "3")]
    public async Task With_three_copies_each_copy_in_sync_has_what_was_flushed_and_all_disks_become_equal()
    {
        int points = Number(PointsVariable, UsualPointsOfThree);
        int seed = Number(SeedVariable, Random.Shared.Next());
        string root = new TempDirectory(onTmpfs: true).Path;
        long start = Stopwatch.GetTimestamp();
        RecordedRun run = await RecordThreeCopiesAsync(root, seed);
        TimeSpan recording = Stopwatch.GetElapsedTime(start);
        CutPlan plan = new(run, new Random(seed), points, IsEveryFlushPointAsked, step => run.TimeOf(step) >= run.Started);
        Dictionary<string, int> recoveries;
        int made = 0;
        using (Machine machine = new(run))
        {
            RecoveryChecker checker = new(run, machine);
            foreach (Cut cut in plan.Cuts())
            {
                (await checker.ThreeCopiesFaultAsync(cut)).ShouldBeNull($"seed {seed}, point {made}; the recording is kept in {root}");
                made++;
            }

            recoveries = checker.Recoveries;
        }

        Directory.Delete(root, recursive: true);
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"""
            three copies, seed {seed}: {run.Log.Calls.Count} calls recorded in {recording.TotalSeconds:F1} s,
            {plan.FlushPoints} flush points, {plan.Covered} of them cut; {made} cuts in {Stopwatch.GetElapsedTime(start).TotalSeconds:F1} s:
            {Counts(recoveries)}
            """));
    }

    internal static async Task<RecordedRun> RecordThreeCopiesAsync(string root, int seed)
    {
        RecordedRun run = new(root, 6 * ExtentBytes) { Nodes = ["a", "b", "c"] };
        await using TracedAgents agents = await TracedAgents.StartAsync(run);
        await new ThreeCopiesWorkload(run, agents, seed).RunAsync();
        run.Take(await agents.EndAsync([.. run.Nodes]));
        return run;
    }

    internal static async Task<RecordedRun> RecordAsync(
        string root, BufferMedium medium, RecoveryPoint recoveryPoint, int seed, bool hasLargeWrites = false)
    {
        RecordedRun run = new(root, SizeBytes)
        {
            CommitsBuffer = recoveryPoint == RecoveryPoint.LastCheckpoint, HasLargeWrites = hasLargeWrites,
        };
        await using TracedAgents pair = await TracedAgents.StartAsync(run);
        await new PairWorkload(run, pair, medium, recoveryPoint, seed).RunAsync();
        run.Take(await pair.EndAsync("b"));
        return run;
    }

    internal static async Task<RecordedRun> RecordOutageAsync(string root, int seed, bool overwrites = false)
    {
        RecordedRun run = new(root, 6 * ExtentBytes);
        await using TracedAgents pair = await TracedAgents.StartAsync(run);
        await new PairWorkload(run, pair, BufferMedium.Memory, RecoveryPoint.LatestWrite, seed).RunOutageAsync(overwrites);
        run.Take(await pair.EndAsync());
        return run;
    }

    private static bool HasDirectWrite(SystemCallLog log) => log.Calls
        .Where(open => open.Name == "openat" && open.Succeeded && open.Arguments[2].Contains("O_DIRECT|", StringComparison.Ordinal))
        .Any(open => log.Calls.Any(write => write.Name is "pwrite64" or "pwritev2" && write.Result >= 128 << 10
            && write.Arguments[0].StartsWith($"{open.Result}<", StringComparison.Ordinal)
            && StraceLog.PathOf(write.Arguments[0]) == StraceLog.Text(open.Arguments[1])));

    private static bool IsEveryFlushPointAsked => Number(EveryVariable, 0) > 0;

    private static string Counts(Dictionary<string, int> of) =>
        string.Join(", ", of.OrderBy(d => d.Key, StringComparer.Ordinal).Select(d => $"{d.Value} {d.Key}"));

    private static int Number(string variable, int otherwise) =>
        int.TryParse(Environment.GetEnvironmentVariable(variable), CultureInfo.InvariantCulture, out int number) ? number : otherwise;
}
