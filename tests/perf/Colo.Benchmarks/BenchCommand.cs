using System.CommandLine;
using Colo.Benchmarks.Experiments;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.Testing.Local;
using Spectre.Console;

namespace Colo.Benchmarks;

/// <summary>Runs the experiments and writes the report.</summary>
internal static class BenchCommand
{
    private static readonly string[] OnSmallVolumes = ["replicated", "unreplicated", "resynced", "pod", "first-touch", "pause"];
    private static readonly string[] ByDefault = [GoalJob.Nbd, GoalJob.Claim];
    private static readonly string[] Experiments = [.. ByDefault, CrashRecovery.Name, .. OnSmallVolumes];

    public static void AddTo(RootCommand root)
    {
        Option<bool> quick = new("--quick") { Description = "The experiments on small volumes: short runs, the disk only sampled" };
        Option<bool> full = new(
            "--full") { Description = "The same in half an hour: longer runs, more rounds, every job on disk too, buffers up to 1 GiB" };
        Option<string[]> only = new(
            "--only") { Description = $"Only these experiments: {string.Join(", ", Experiments)}", AllowMultipleArgumentsPerToken = true };
        only.AcceptOnlyFromAmong(Experiments);
        Option<string[]> media = new("--medium") { Description = "Only on: tmpfs, disk", AllowMultipleArgumentsPerToken = true };
        media.AcceptOnlyFromAmong("tmpfs", "disk");
        Option<string> output = new("--output") { Description = "Folder for bench.md, bench.json and bench.svg",
            DefaultValueFactory = _ => Path.Combine("artifacts", "bench") };
        root.Add(quick);
        root.Add(full);
        root.Add(only);
        root.Add(media);
        root.Add(output);
        Func<ParseResult, GoalPlan> readGoalPlan = GoalOptions.AddTo(root);
        root.SetAction(async (arguments, token) =>
        {
            bool isSmall = arguments.GetValue(quick) || arguments.GetValue(full) || arguments.GetValue(media) is { Length: > 0 };
            try
            {
                GoalPlan goals = readGoalPlan(arguments);
                Built.ProgramsCheckout = goals.ProgramsCheckout;
                return await RunAsync(
                    arguments.GetValue(full) ? BenchPlan.Full : BenchPlan.Quick,
                    goals,
                    arguments.GetValue(only) is { Length: > 0 } chosen ? chosen : isSmall ? OnSmallVolumes : ByDefault,
                    arguments.GetValue(media) is { Length: > 0 } where ? where : ["tmpfs", "disk"],
                    arguments.GetValue(output)!,
                    token);
            }
            catch (Exception e) when (e is NotSupportedException or FileNotFoundException)
            {
                await Console.Error.WriteLineAsync("error: " + e.Message);
                return 2;
            }
        });
    }

    private static async Task<int> RunAsync(
        BenchPlan plan, GoalPlan goals, string[] experiments, string[] mediaNames, string output, CancellationToken token)
    {
        string[] groups = [.. ByDefault.Intersect(experiments, StringComparer.Ordinal)];
        if (goals.Holds)
        {
            await GoalRun.HoldAsync(groups, goals, token);
            return 0;
        }

        Directory.CreateDirectory(output);
        MachineInfo machine = MachineInfo.Read();
        Action<string> progress = text =>
        {
            token.ThrowIfCancellationRequested();
            Console.Error.WriteLine($"{(int)(DateTimeOffset.UtcNow - machine.When).TotalSeconds,4} s  {text}");
        };
        List<SteadyResult> steady = groups is [] ? [] : [.. await GoalRun.RunAsync(groups, goals, progress)];
        IReadOnlyList<CrashResult> crashes =
            experiments.Contains(CrashRecovery.Name) ? await CrashRecovery.RunAsync(goals, progress, token) : [];
        List<FirstTouchResult> firstTouch = [];
        List<PauseResult> pauses = [];

        foreach (Medium medium in new[] { Medium.Tmpfs, Medium.Disk }.Where(
            medium => mediaNames.Contains(medium.Name, StringComparer.Ordinal)))
        {
            Directory.CreateDirectory(medium.Root);
            bool sampled = medium == Medium.Disk && !plan.AllJobsOnDisk;
            IReadOnlyList<FioJob> jobs = sampled
                ? [.. FioJob.All.Where(job => job.ReadWrite.EndsWith("write", StringComparison.Ordinal))] : FioJob.All;
            int rounds = medium == Medium.Disk ? plan.DiskRounds : plan.Rounds;
            if (experiments.Contains("replicated"))
            {
                steady.AddRange(await SteadyState.RunAsync("replicated", StackRecipes.Replicated, medium, jobs, rounds, plan, progress));
            }

            if (experiments.Contains("unreplicated"))
            {
                steady.AddRange(
                    await SteadyState.RunAsync("unreplicated", StackRecipes.Unreplicated, medium, jobs, rounds, plan, progress));
            }

            if (experiments.Contains("resynced") && medium == Medium.Disk)
            {
                FioJob[] smallWrites = [.. FioJob.All.Where(job => job.ReadWrite == "randwrite")];
                steady.AddRange(
                    await SteadyState.RunAsync("resynced", StackRecipes.Resynced, medium, smallWrites, plan.Rounds, plan, progress));
            }

            if (experiments.Contains("pod") && medium == Medium.Tmpfs)
            {
                steady.AddRange(await InAPod.RunAsync(jobs, plan, progress));
            }

            if (experiments.Contains("first-touch"))
            {
                firstTouch.AddRange(await FirstTouch.RunAsync(StackRecipes.FirstTouch, medium, plan, progress));
            }

            if (experiments.Contains("pause") && !sampled)
            {
                pauses.AddRange(await CheckpointPause.RunAsync(StackRecipes.Replicated, medium, plan, progress));
            }
        }

        string planName = experiments.Intersect(OnSmallVolumes, StringComparer.Ordinal).Any() ? plan.Name : goals.Name;
        BenchReport report = new(machine, planName, steady, Ratios.Of(steady), firstTouch, pauses) { Crashes = crashes };
        await File.WriteAllTextAsync(Path.Combine(output, "bench.md"), MarkdownReport.Whole(report), token);
        await ReportFile.WriteAsync(Path.Combine(output, "bench.json"), report);
        await ReportPicture.WriteAsync(Path.Combine(output, "bench.svg"), report);
        IAnsiConsole console = AnsiConsole.Console;
        console.Profile.Width = Math.Max(console.Profile.Width, 140);
        Tables.Print(console, report);
        Console.Write(MarkdownReport.Summary(report));
        console.WriteLine($"load average before: {machine.LoadBefore}; "
            + $"figures: {Path.Combine(output, "bench.json")} and bench.md, picture: {Path.Combine(output, "bench.svg")}");
        return 0;
    }
}
