using Colo.Replication;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.PowerCut.Tests;

/// <summary>The power-cut checks must detect an agent that omits a sync.</summary>
[Collection("one recording at a time")]
public sealed class PlantedFaultsTests(PlantedFaultsTests.Recording recording) : IClassFixture<PlantedFaultsTests.Recording>
{
    private const int MaxCuts = 60;

    [Fact]
    public async Task A_flush_that_does_not_reach_the_disk_is_found() =>
        (await FirstFaultAsync("a", CutKind.NothingMore, content: path => path.EndsWith("disk.raw", StringComparison.Ordinal)))
            .ShouldContain("or later was expected");

    [Fact]
    public async Task A_state_file_whose_directory_is_never_synced_is_found() =>
        (await FirstFaultAsync("b", CutKind.NothingMore, names: path => path.EndsWith("replica.state", StringComparison.Ordinal)))
            .ShouldNotBeEmpty();

    [Fact]
    public async Task A_replica_whose_own_directory_is_never_synced_is_found() =>
        (await FirstFaultAsync("a", CutKind.NothingMore, names: path => path.EndsWith("/pool/cut", StringComparison.Ordinal)))
            .ShouldBe("its replica is gone");

    [Fact]
    public async Task A_state_file_that_is_renamed_before_its_content_is_on_disk_is_found_and_recognised_as_torn() =>
        (await FirstFaultAsync("a", CutKind.NothingMore, content: path => path.Contains("replica.state", StringComparison.Ordinal)))
            .ShouldContain("has no valid state file header");

    [Fact]
    public async Task An_out_of_sync_bitmap_that_is_never_synced_is_found()
    {
        // On a busy machine the primary may fail to shut down cleanly. Its activity log then covers what the bitmap lacks.
        string? fault = null;
        for (int seed = 1; seed <= 3 && fault is null; seed++)
        {
            using TempDirectory directory = new(onTmpfs: true);
            RecordedRun run = await PowerCutTests.RecordOutageAsync(directory.Path, seed);
            run.Files.ForgetSyncs(
                (path, change) => path.EndsWith("lineage.map", StringComparison.Ordinal) && change.Offset >= LineageMapFile.MapAt
                    && run.TimeOf(change.Begin) >= run.Started,
                _ => false);
            using Machine machine = new(run);
            fault = await new RecoveryChecker(run, machine)
                .PairFaultAsync(new("a", run.Log.StepTimes.Count - 1, CutKind.NothingMore, Seed: 1), ResyncMode.Unspecified);
        }

        fault.ShouldNotBeNull().ShouldContain("mismatch");
    }

    [Fact]
    public async Task A_log_of_the_checksums_that_is_not_synced_is_found()
    {
        // The restart stores the checksums. Later writes must name their extents in the header before they change a block.
        using TempDirectory directory = new(onTmpfs: true);
        RecordedRun run = await PowerCutTests.RecordOutageAsync(directory.Path, seed: 1, overwrites: true);
        List<FileChange> changes = run.Files.Names[Path.Combine(run.Root, "a/pool/cut/disk.sums")][^1].Target!.Changes;
        int stored = changes.Last(change => change.Offset > 0).End;
        FileChange emptied = changes.First(change => change.Offset == 0 && change.Begin > stored);
        run.Files.ForgetSyncs((_, change) => change.Begin > emptied.Begin && changes.Contains(change), _ => false);
        using Machine machine = new(run);

        string? fault = await new RecoveryChecker(run, machine)
            .FaultAsync(new("a", run.Log.StepTimes.Count - 1, CutKind.NothingMore, Seed: 1));

        fault.ShouldNotBeNull().ShouldContain(SilentDamage.Alarm);
    }

    [Fact]
    public async Task A_flush_that_does_not_reach_the_third_disk_is_found()
    {
        using TempDirectory directory = new(onTmpfs: true);
        RecordedRun run = await PowerCutTests.RecordThreeCopiesAsync(directory.Path, seed: 1);
        run.Files.ForgetSyncs((path, _) => path.EndsWith("/c/pool/cut/disk.raw", StringComparison.Ordinal), _ => false);
        using Machine machine = new(run);
        int beforeShutdown = run.Log.StepTimes.Count(time => time < run.Ended) - 1;

        // This seed spares no node.
        string? fault = await new RecoveryChecker(run, machine).ThreeCopiesFaultAsync(new("c", beforeShutdown, CutKind.NothingMore, 14));

        fault.ShouldNotBeNull().ShouldContain("c must have every flushed write");
    }

    private async Task<string> FirstFaultAsync(
        string node, CutKind kind, Func<string, bool>? content = null, Func<string, bool>? names = null)
    {
        recording.Run.Take(recording.Run.Log);
        recording.Run.Files.ForgetSyncs((path, _) => content?.Invoke(path) == true, names ?? (_ => false));
        RecoveryChecker checker = new(recording.Run, recording.Machine);
        Random random = new(1);
        foreach (Cut cut in new CutPlan(recording.Run, random, MaxCuts * 2, everyFlushPoint: false, _ => true).Cuts()
            .Where((_, i) => i % 2 == 0))
        {
            if (await checker.FaultAsync(cut with { Node = node, Kind = kind }) is { } fault)
            {
                return fault;
            }
        }

        throw new InvalidOperationException($"{MaxCuts} cuts found nothing");
    }

    /// <summary>A recording that all tests of this class share.</summary>
    public sealed class Recording : IAsyncLifetime
    {
        private readonly TempDirectory directory = new(onTmpfs: true);

        public RecordedRun Run { get; private set; } = null!;

        public Machine Machine { get; private set; } = null!;

        public async ValueTask InitializeAsync()
        {
            Run = await PowerCutTests.RecordAsync(directory.Path, BufferMedium.Memory, RecoveryPoint.LatestWrite, seed: 1);
            Machine = new Machine(Run);
        }

        public ValueTask DisposeAsync()
        {
            directory.Dispose();
            return ValueTask.CompletedTask;
        }
    }
}
