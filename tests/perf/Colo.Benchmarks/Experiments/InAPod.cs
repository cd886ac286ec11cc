using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.CsiNode.Tests;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Compares a claim, as its pod sees it, with a loop device on a local file. Both are on tmpfs.</summary>
internal static class InAPod
{
    private static readonly int[] OtherDirtyLimitsMib = [8, 128];

    public static async Task<IReadOnlyList<SteadyResult>> RunAsync(IReadOnlyList<FioJob> jobs, BenchPlan plan, Action<string> progress)
    {
        if (!Environment.IsPrivilegedProcess)
        {
            Console.Error.WriteLine("The experiment 'pod' is skipped, because it needs root.");
            return [];
        }

        await using AgentCluster cluster = new();
        await cluster.InitializeAsync();
        List<SteadyResult> results = [];
        foreach (string kind in (string[])["block", "ext4"])
        {
            StackRecipe<DeviceStack>[] recipes =
            [
                new(StackRecipes.Ours, place => ClaimAsync(cluster, kind, place)),
                new("local", place => LoopAsync(kind, place)),
            ];
            results.AddRange(await SteadyState.RunAsync($"in a pod ({kind})", recipes, Medium.Tmpfs, jobs, plan.Rounds, plan, progress));
        }

        StackRecipe<DeviceStack>[] limits =
        [
            new(StackRecipes.Ours, place => BufferedAsync(cluster, StackRecipes.Ours, place, maxDirtyMib: null)),
            .. OtherDirtyLimitsMib.Select(
                mib => new StackRecipe<DeviceStack>($"{mib}MiB", place => BufferedAsync(cluster, $"{mib}MiB", place, mib))),
        ];
        FioJob[] writes =
            [new("4k randwrite buffered", "randwrite", 4096, 1), new("1M write buffered", "write", 1 << 20, 1, IsThroughput: true)];
        results.AddRange(await SteadyState.RunAsync("limit of dirty pages", limits, Medium.Tmpfs, writes, plan.Rounds, plan, progress));
        return results;
    }

    /// <param name="maxDirtyMib">Null keeps the agent's default.</param>
    private static async Task<DeviceStack> BufferedAsync(AgentCluster cluster, string name, StackPlace place, int? maxDirtyMib)
    {
        DeviceStack stack = await ClaimAsync(cluster, "ext4", place);
        if (maxDirtyMib is { } mib)
        {
            string device = $"$(stat -c %Hd:%Ld $(dirname {stack.Path}))";
            (await Tool.BashAsync($"echo {mib << 20} >/sys/class/bdi/{device}/max_bytes")).EnsureSuccess();
        }

        return stack with { Name = name, IsBuffered = true };
    }

    /// <summary>Leaves room for a filesystem around fio's file.</summary>
    private static long DeviceBytes(StackPlace place) => 2 * place.LengthBytes;

    private static async Task<DeviceStack> ClaimAsync(AgentCluster cluster, string kind, StackPlace place)
    {
        Claim claim = await cluster.CreateAsync(kind, mebibytes: DeviceBytes(place) >> 20);
        await claim.StartPodAsync();
        return new(
            StackRecipes.Ours, $"/proc/{cluster.Node.ToolsPid}/root{claim.Data()}", [.. cluster.Cluster.Agents.Values.Select(a => a.Pid)],
            claim.StopPodAsync);
    }

    private static async Task<DeviceStack> LoopAsync(string kind, StackPlace place)
    {
        (string file, string mountPoint) = (place.File("disk.raw"), place.File("mount"));
        string loop = (await Tool.BashAsync($"truncate -s {DeviceBytes(place)} {file}; losetup --find --show {file}")).EnsureSuccess();
        loop = loop.Trim();

        // An agent that was killed leaves its short queue behind.
        string queue = $"/sys/block/{Path.GetFileName(loop)}/queue";
        (await Tool.BashAsync($"cd {queue}; echo 128 >nr_requests; cat max_hw_sectors_kb >max_sectors_kb")).EnsureSuccess();
        if (kind != "block")
        {
            (await Tool.BashAsync($"mkfs.{kind} -q {loop}; mkdir {mountPoint}; mount {loop} {mountPoint}")).EnsureSuccess();
        }

        return new("local", kind == "block" ? loop : mountPoint + "/data", [], () => Tool.BashAsync($"losetup -d {loop}; umount {loop}"));
    }

    private sealed record DeviceStack(string Name, string Path, IReadOnlyList<int> ServerPids, Func<Task> StopAsync) : IStack
    {
        public bool IsBuffered { get; init; }

        public IReadOnlyList<string> FioTarget => ["--ioengine=libaio", IsBuffered ? "--end_fsync=1" : "--direct=1", $"--filename={Path}"];

        public ValueTask DisposeAsync() => new(StopAsync());
    }
}
