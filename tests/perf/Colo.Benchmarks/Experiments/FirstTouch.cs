using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;

namespace Colo.Benchmarks.Experiments;

/// <summary>
/// Measures copy-before-write, which each first write to a grain triggers after a checkpoint. Reports the rate, the buffer's growth and the
/// servers' file I/O per byte written.
/// </summary>
internal static class FirstTouch
{
    public static async Task<IReadOnlyList<FirstTouchResult>> RunAsync(
        IReadOnlyList<StackRecipe<IReplicatedStack>> recipes, Medium medium, BenchPlan plan, Action<string> progress)
    {
        // Spread few writes over a large disk, so that copying more than was written shows its full cost.
        long diskBytes = plan.DiskBytes * 4;
        long bytes = diskBytes / 32;
        using Workspace workspace = new(medium);
        List<IReplicatedStack> stacks = [];
        Dictionary<string, List<FirstTouchRun>> runs = [];
        try
        {
            foreach (StackRecipe<IReplicatedStack> recipe in recipes)
            {
                IReplicatedStack stack = await recipe.LaunchAsync(workspace.PlaceFor(recipe.Name, diskBytes));
                stacks.Add(stack);
                runs[stack.Name] = [];
                await Fio.RunAsync(stack, FioJob.Fill, new FioExtent(null, diskBytes));
            }

            for (int round = 0; round < plan.FirstTouchRounds; round++)
            {
                foreach (IReplicatedStack stack in round % 2 == 0 ? stacks : Enumerable.Reverse(stacks))
                {
                    progress($"first touch on {medium.Name}: round {round + 1} of {plan.FirstTouchRounds}, {stack.Name}");
                    runs[stack.Name].Add(await MeasureAsync(stack, diskBytes, bytes));
                }
            }
        }
        finally
        {
            foreach (IReplicatedStack stack in stacks)
            {
                await stack.DisposeAsync();
            }
        }

        return
        [
            .. runs.Select(run => new FirstTouchResult(
                medium.Name, run.Key, Median.Of(run.Value.Select(one => one.Load).ToList()),
                Median.Of(run.Value.Select(one => one.BufferBytesPerByte)), Median.Of(run.Value.Select(one => one.FileBytesPerByte)))),
        ];
    }

    private static async Task<FirstTouchRun> MeasureAsync(IReplicatedStack stack, long diskBytes, long bytes)
    {
        await stack.CheckpointAsync();
        long before = stack.BufferBytes();
        LoadResult load = await Fio.RunAsync(stack, FioJob.FirstTouch, new FioExtent(null, diskBytes, bytes));
        double written = load.Requests * (double)FioJob.FirstTouch.BlockBytes;
        return new FirstTouchRun(load, (stack.BufferBytes() - before) / written, load.ServerFileBytes / written);
    }

    private sealed record FirstTouchRun(LoadResult Load, double BufferBytesPerByte, double FileBytesPerByte);
}
