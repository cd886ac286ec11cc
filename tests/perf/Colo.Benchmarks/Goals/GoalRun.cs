using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Benchmarks.Goals;

/// <summary>The experiments nbd and claim. Each round has new volumes, and reverses the order of the stacks.</summary>
internal static class GoalRun
{
    /// <summary>A new agent needs this long to compile its hot path.</summary>
    private const int FirstWarmUpSeconds = 3;

    public static async Task<IReadOnlyList<SteadyResult>> RunAsync(string[] groups, GoalPlan plan, Action<string> progress)
    {
        GoalJob[] jobs = await SelectAsync(groups, plan);
        List<SteadyResult> runs = [];
        foreach (IGrouping<string, GoalJob> group in jobs.GroupBy(job => job.Group, StringComparer.Ordinal))
        {
            for (int round = 0; round < plan.Rounds; round++)
            {
                await using GoalStacks stacks = new(plan.Disk);
                HashSet<IStack> warm = [];
                foreach (GoalJob job in group)
                {
                    foreach (string name in round % 2 == 0 ? job.Stacks : Enumerable.Reverse(job.Stacks))
                    {
                        IStack stack = await stacks.PrepareAsync(job, name);
                        int warmUpSeconds = name == GoalJob.Ours && warm.Add(stack) ? FirstWarmUpSeconds : 1;
                        LoadResult load = await MeasureAsync(stack, job, plan.Seconds, Math.Min(warmUpSeconds, plan.Seconds));
                        long peakBytes = ServerUsage.Of(stack.ServerPids).PeakRssBytes;
                        SteadyResult run = new(job.Group, plan.Disk.Name, job.Load, name, load, [load], peakBytes);
                        runs.Add(run);
                        progress(string.Create(CultureInfo.InvariantCulture, $"{job.Group} {job.Name} {name}: {run.Rate:N0} {run.Unit}"));
                    }
                }
            }
        }

        return [.. runs.GroupBy(run => (run.Group, run.Job, run.Stack)).Select(MedianOf)];
    }

    public static async Task HoldAsync(string[] groups, GoalPlan plan, CancellationToken token)
    {
        GoalJob[] jobs = await SelectAsync(groups, plan);
        await using GoalStacks stacks = new(plan.Disk);
        foreach (GoalJob job in jobs)
        {
            foreach (string name in job.Stacks)
            {
                token.ThrowIfCancellationRequested();
                IStack stack = await stacks.PrepareAsync(job, name);
                IReadOnlyList<string> command = job.Area == GoalArea.Database
                    ? ((DirectoryStack)stack).Database.Command(job.Load.Depth, plan.Seconds)
                    : ["fio", .. Fio.Arguments(stack, job.Load, job.Extent(name, plan.Seconds))];
                Console.WriteLine($"# {job.Group} {job.Name} {name}, pids (primary first): {string.Join(',', stack.ServerPids)}");
                Console.WriteLine(string.Join(' ', command.Select(Shell.Quote)));
            }
        }

        Console.WriteLine($"# Ready. To stop: kill {Environment.ProcessId}");
        await Task.Delay(Timeout.Infinite, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static async Task<GoalJob[]> SelectAsync(string[] groups, GoalPlan plan)
    {
        await plan.CheckDiskAsync();

        // ext4 preallocates 8 MiB around each scattered write. Without room for that, its allocator slows down every stack.
        bool fitsLarge = new DriveInfo(plan.Disk.Root).AvailableFreeSpace >= 2 * GoalJob.LargeBytes;
        if (!fitsLarge && plan.HasStack(GoalJob.Large) && groups.Contains(GoalJob.Nbd, StringComparer.Ordinal))
        {
            await Console.Error.WriteLineAsync($"The stack {GoalJob.Large} is skipped. It needs a --directory with 2 TiB free.");
        }

        List<GoalJob> jobs =
        [
            .. GoalJob.All.Where(job => groups.Contains(job.Group, StringComparer.Ordinal) && plan.HasJob(job.Name))
                .Select(job => job with { Stacks = [.. job.Stacks.Where(plan.HasStack).Where(name => fitsLarge || name != GoalJob.Large)] })
                .Where(job => job.Stacks.Length > 0),
        ];
        if (jobs.Exists(job => job.Group == GoalJob.Claim) && !(Environment.IsPrivilegedProcess && await KubePrograms.AreAvailableAsync()))
        {
            await Console.Error.WriteLineAsync("The experiment 'claim' is skipped. It needs root, and micromamba or KUBEBUILDER_ASSETS.");
            jobs.RemoveAll(job => job.Group == GoalJob.Claim);
        }

        return jobs.Count > 0 ? [.. jobs] : throw new NotSupportedException("--only, --job and --stack leave no job of nbd or claim.");
    }

    private static async Task<LoadResult> MeasureAsync(IStack stack, GoalJob job, int seconds, int warmUpSeconds)
    {
        // The previous job's writeback must not slow this one.
        (await Tool.RunAsync("sync")).EnsureSuccess();
        if (job.Area == GoalArea.Database)
        {
            Postgres database = ((DirectoryStack)stack).Database;
            await database.RunAsync(stack, job.Load.Depth, warmUpSeconds);
            return await database.RunAsync(stack, job.Load.Depth, seconds);
        }

        await (stack.Name == GoalJob.Large
            ? Fio.RunAsync(stack, GoalJob.Random32, job.Extent(stack.Name, 2 * seconds))
            : Fio.RunAsync(stack, job.Load, job.Extent(stack.Name, warmUpSeconds, isWarmUp: true)));
        LoadResult result = await Fio.RunAsync(stack, job.Load, job.Extent(stack.Name, seconds));

        // QEMU's buffer would otherwise fill the memory.
        await ((stack as IReplicatedStack)?.CheckpointAsync() ?? Task.CompletedTask);
        await ((stack as IProtectedStack)?.CheckProtectedAsync() ?? Task.CompletedTask);
        return result;
    }

    private static SteadyResult MedianOf(IEnumerable<SteadyResult> rounds)
    {
        SteadyResult[] all = [.. rounds];
        LoadResult[] loads = [.. all.Select(round => round.Median)];
        return all[0] with { Median = Median.Of(loads), Rounds = loads, PeakRssBytes = all.Max(round => round.PeakRssBytes) };
    }
}
