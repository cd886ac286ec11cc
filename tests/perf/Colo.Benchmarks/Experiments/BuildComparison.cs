using System.CommandLine;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Experiments;

/// <summary>Runs each job on this build and on another one, in turns. Needs root.</summary>
internal sealed class BuildComparison(string other, int seconds, int rounds, CancellationToken token)
{
    private const long GiB = 1L << 30;

    /// <summary>The large volume has one written block in each part of this size. So every page of its checksums exists.</summary>
    private const long StrideBytes = 4 << 20;

    private const double WriteGoal = 0.95, ReadGoal = 0.9, LargeGoal = 0.7, CrashGoal = 1.2;

    private static readonly string[] Parts = ["nbd", "1t", "pgbench", "crash"];
    private static readonly FioJob RandomRead = new("4k-read", "randread", 4096, 32);
    private static readonly FioJob SequentialRead = GoalJob.Sequential with { Name = "1m-read", ReadWrite = "read" };

    private readonly string[] builds = [Built.Repository, other];

    public static Command Create()
    {
        Argument<string> checkout = new("checkout") { Description = "Another built checkout" };
        Option<int> seconds = new("--seconds") { Description = "Length of a run", DefaultValueFactory = _ => 2 };
        Option<int> rounds = new("--rounds") { Description = "Runs of each job. A crash has half as many", DefaultValueFactory = _ => 3 };
        Option<string[]> only = new("--only") { Description = "Only these parts", AllowMultipleArgumentsPerToken = true };
        only.AcceptOnlyFromAmong(Parts);
        Command command = new("compare", "Compare this build with another one, in turns") { checkout, seconds, rounds, only };
        command.SetAction((arguments, token) =>
        {
            string other = Path.GetFullPath(arguments.GetValue(checkout)!);
            return new BuildComparison(other, arguments.GetValue(seconds), arguments.GetValue(rounds), token)
                .RunAsync(arguments.GetValue(only) is { Length: > 0 } chosen ? chosen : Parts);
        });
        return command;
    }

    private async Task RunAsync(string[] parts)
    {
        Alternation.PrintHeader("this build", "the other");
        foreach (string part in parts)
        {
            await (part switch { "nbd" => NbdAsync(), "1t" => LargeAsync(), "pgbench" => DatabaseAsync(), _ => CrashAsync() });
        }
    }

    private Task NbdAsync() => WithStacksAsync(Medium.Disk, GoalPlan.VolumeBytes, LaunchAsync, async (stacks, workspace) =>
    {
        foreach (IStack stack in stacks)
        {
            // This is also the warm-up of a new agent.
            await Fio.RunAsync(stack, FioJob.Fill, new(null, 2 * GiB) { HasFinalFlush = true });
            await Fio.RunAsync(stack, GoalJob.Random32, new(seconds, 64 << 20) { OffsetBytes = 2 * GiB });
            await Fio.RunAsync(stack, RandomRead, new(1, 64 << 20));
        }

        // No block is read twice, so each comes from the disk.
        await FioAsync(stacks, RandomRead, ReadGoal, _ => new(null, 2 * GiB, IoBytes: 128 << 20), workspace);
        await FioAsync(stacks, SequentialRead, ReadGoal, _ => new(null, 2 * GiB), workspace);
        await FioAsync(stacks, GoalJob.Sequential, WriteGoal, round => Writes(null, GiB) with { OffsetBytes = (3 + (round % 12)) * GiB });
        await FioAsync(stacks, GoalJob.Commit, WriteGoal, round => Writes(seconds, GiB) with { OffsetBytes = (16 + (round % 12)) * GiB });
        await FioAsync(stacks, GoalJob.Random1, WriteGoal, _ => Writes(seconds, GoalPlan.VolumeBytes));
        await FioAsync(stacks, GoalJob.Random32, WriteGoal, _ => Writes(seconds, GoalPlan.VolumeBytes));
    });

    /// <summary>A copy is placed only where its full size fits. So the pools are on a sparse image.</summary>
    private async Task LargeAsync()
    {
        const string Mount = """
            truncate -s 5T "$1.img" && mkfs.xfs -q -K -l size=64m "$1.img" && mkdir "$1"
            loop=$(losetup --find --show --direct-io=on "$1.img")
            trap 'losetup --detach $loop' EXIT
            mount "$loop" "$1"
            """;
        using Workspace outer = new(Medium.Disk);
        string pool = outer.PlaceFor("xfs", 0).File("p");
        (await Tool.RunAsync("sh", "-ec", Mount, "sh", pool)).EnsureSuccess();
        try
        {
            await WithStacksAsync(Medium.Disk with { Root = pool }, GoalJob.LargeBytes, LaunchAsync, async (stacks, workspace) =>
            {
                FioJob sparse = GoalJob.Random32 with { AlignmentBytes = StrideBytes };
                FioJob fill = GoalJob.Random32 with { ReadWrite = $"write:{StrideBytes - sparse.BlockBytes}" };
                FioExtent blocks = new(null, GoalJob.LargeBytes, IoBytes: GoalJob.LargeBytes / StrideBytes * fill.BlockBytes);
                foreach (IStack stack in stacks)
                {
                    LoadResult filled = await Fio.RunAsync(stack, fill, blocks with { HasFinalFlush = true });
                    if (filled.Requests < GoalJob.LargeBytes / StrideBytes)
                    {
                        Console.WriteLine($"The time was up after {filled.Requests} blocks. So some of the next requests meet holes.");
                    }
                }

                FioExtent whole = Writes(seconds, GoalJob.LargeBytes);
                await FioAsync(stacks, sparse with { Name = "4k-read-1t", ReadWrite = "randread" }, LargeGoal, _ => whole, workspace);
                await FioAsync(stacks, GoalJob.Random32 with { Name = "4k-qd32-1t" }, LargeGoal, _ => whole, workspace);
            });
        }
        finally
        {
            (await Tool.RunAsync("umount", pool)).EnsureSuccess();
        }
    }

    private Task DatabaseAsync() => WithStacksAsync(Medium.Disk, GoalPlan.VolumeBytes, DirectoryStack.OnClaimAsync, async (stacks, _) =>
    {
        foreach (DirectoryStack stack in stacks)
        {
            await (await stack.WithDatabaseAsync()).Database.RunAsync(stack, GoalJob.Pgbench8.Depth, seconds);
        }

        foreach (FioJob job in new[] { GoalJob.Pgbench1, GoalJob.Pgbench8 })
        {
            await CompareAsync(job.Name, "TPS", WriteGoal, rounds, async (build, _) =>
            {
                LoadResult load = await stacks[build].Database.RunAsync(stacks[build], job.Depth, seconds);
                await stacks[build].CheckProtectedAsync();
                return load.Iops;
            });
        }
    });

    private async Task CrashAsync()
    {
        foreach (string job in new[] { "restart", "restart-power" })
        {
            await CompareAsync("crash " + job, "s", CrashGoal, (rounds + 1) / 2, async (build, _) =>
            {
                GoalPlan plan = new(Medium.Disk, seconds, Rounds: 1, [], [job]) { ProgramsCheckout = builds[build] };
                IReadOnlyList<CrashResult> results = await CrashRecovery.RunAsync(plan, _ => { }, token);
                return results[0].ProtectedSeconds;
            });
        }
    }

    private static Task<ColoTlsStack> LaunchAsync(StackPlace place) => ColoTlsStack.LaunchAsync(place, StackRecipes.Ours);

    private static FioExtent Writes(int? seconds, long spanBytes) => new(seconds, spanBytes) { HasFinalFlush = true, HasNewOffsets = true };

    /// <param name="extent">Gets the round.</param>
    /// <param name="evicted">Its disks and their checksums leave the page cache before each run.</param>
    private Task FioAsync(
        IReadOnlyList<ColoTlsStack> stacks, FioJob job, double goal, Func<int, FioExtent> extent, Workspace? evicted = null) =>
        CompareAsync(job.Name, job.IsThroughput ? "MiB/s" : "IOPS", goal, rounds, async (build, round) =>
        {
            foreach (string file in evicted?.Find("disk.*") ?? [])
            {
                (await Tool.RunAsync("dd", $"if={file}", "iflag=nocache", "count=0")).EnsureSuccess();
            }

            LoadResult load = await Fio.RunAsync(stacks[build], job, extent(round));
            await stacks[build].CheckProtectedAsync();
            return job.IsThroughput ? load.MebibytesPerSecond : load.Iops;
        });

    /// <param name="measure">Gets the index of the build, and the round.</param>
    private Task CompareAsync(string name, string unit, double goal, int count, Func<int, int, Task<double>> measure) =>
        new Alternation(count, token).CompareAsync(name, unit, goal, (build, round) =>
        {
            Built.ProgramsCheckout = builds[build];
            return measure(build, round);
        });

    private async Task WithStacksAsync<T>(
        Medium medium, long sizeBytes, Func<StackPlace, Task<T>> launch, Func<IReadOnlyList<T>, Workspace, Task> measure)
        where T : IStack
    {
        using Workspace workspace = new(medium);
        List<T> stacks = [];
        try
        {
            foreach (string build in builds)
            {
                Built.ProgramsCheckout = build;
                stacks.Add(await launch(workspace.PlaceFor($"{stacks.Count}", sizeBytes)));
            }

            await measure(stacks, workspace);
        }
        finally
        {
            await Task.WhenAll(stacks.Select(stack => stack.DisposeAsync().AsTask()));
        }
    }
}
