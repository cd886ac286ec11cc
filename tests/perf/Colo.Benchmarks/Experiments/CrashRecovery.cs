using System.Diagnostics;
using Colo.Agent.Volumes;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Kills an agent under random writes, and measures the way back to Protected.</summary>
internal static class CrashRecovery
{
    public const string Name = "crash";

    private const string DiskName = "disk.raw";
    private const string Restart = "restart";
    private const string Failover = "failover";
    private const string Secondary = "secondary";

    /// <summary>No journal survives, so both nodes compare all data.</summary>
    private const string Both = "both";

    private static readonly Job[] All =
    [
        .. from gib in new[] { 3, 24 }
           from losesPower in new[] { false, true }
           from kind in new[] { Restart, Failover, Secondary }
           select new Job(kind, losesPower, gib),
        new(Both, LosesPower: true, DataGiB: 3),
    ];

    public static IReadOnlyList<string> Jobs { get; } = [.. All.Select(job => job.Name)];

    public static async Task<IReadOnlyList<CrashResult>> RunAsync(GoalPlan plan, Action<string> progress, CancellationToken token)
    {
        await plan.CheckDiskAsync();
        List<CrashResult> results = [];
        foreach (Job job in All.Where(job => plan.HasJob(job.Name)).SelectMany(job => Enumerable.Repeat(job, plan.Rounds)))
        {
            progress($"{Name} {job.Name}: writing {job.DataGiB} GiB");
            using Workspace workspace = new(plan.Disk);
            await using ColoTlsStack stack = await ColoTlsStack.LaunchAsync(
                workspace.PlaceFor(Name, GoalPlan.VolumeBytes), StackRecipes.Ours,
                job.KeepsPrimary ? "  failover: {policy: Manual}" : "");
            await Fio.RunAsync(stack, FioJob.Fill, new(null, (long)job.DataGiB << 30) { HasFinalFlush = true });
            progress($"{Name} {job.Name}: killing an agent under load");
            string victim = job.Kind == Secondary ? stack.Local.Secondary : stack.Local.Primary;
            string life = LifeOf(workspace, victim);
            long killed = await KillUnderLoadAsync(stack, victim, plan.Seconds, token);
            if (job.Kind == Both)
            {
                await KillAsync(stack, stack.Local.Secondary);
                await EvictAsync(FileOf(workspace, stack.Local.Secondary, DiskName));
            }

            await (job.LosesPower ? EvictAsync(FileOf(workspace, victim, DiskName)) : Task.CompletedTask);
            results.Add(await RecoverAsync(stack, job, victim, killed, token));
            (LifeOf(workspace, victim) != life).ShouldBe(job.LosesPower, "whether the agent has found its cache lost");
        }

        return results.Count > 0 ? results : throw new NotSupportedException($"The jobs of {Name} are {string.Join(", ", Jobs)}.");
    }

    /// <summary>Leaves the disk as after a reboot, but with all of its writes: nothing is cached, and the agent's mark is gone.</summary>
    private static async Task EvictAsync(string disk)
    {
        const string Script = """
            import fcntl, os, sys
            F_SET_RW_HINT = 1036
            disk = os.open(sys.argv[1], os.O_RDWR)
            os.fsync(disk)
            os.posix_fadvise(disk, 0, 0, os.POSIX_FADV_DONTNEED)
            fcntl.fcntl(disk, F_SET_RW_HINT, bytes(8))
            """;
        (await Tool.RunAsync("python3", "-c", Script, disk)).EnsureSuccess();
    }

    private static string LifeOf(Workspace workspace, string node) =>
        new StoredReplicaFile(FileOf(workspace, node, ReplicaFiles.StateFileName)).Read()!.BootId;

    private static string FileOf(Workspace workspace, string node, string name) =>
        workspace.Find(name).Single(path => path.Contains($"/{node}/", StringComparison.Ordinal));

    /// <summary>Returns the timestamp of the kill.</summary>
    public static async Task<long> KillUnderLoadAsync(ColoTlsStack stack, string victim, int seconds, CancellationToken token)
    {
        FioExtent extent = new(seconds + FioExtent.BoundSeconds, stack.LengthBytes) { HasNewOffsets = true };
        await using RunningTool load = RunningTool.Start("fio", ["--thread", .. Fio.Arguments(stack, GoalJob.Random32, extent)]);
        await Task.Delay(TimeSpan.FromSeconds(seconds), token);
        await stack.CheckProtectedAsync();
        load.Process.HasExited.ShouldBeFalse(load.Error);
        long killed = Stopwatch.GetTimestamp();
        Task ended = KillAsync(stack, victim);
        await load.DisposeAsync();
        await ended;
        return killed;
    }

    /// <summary>A thread in a flush ends late, and until then the agent keeps its sockets and locks.</summary>
    public static Task KillAsync(ColoTlsStack stack, string node)
    {
        string process = $"/proc/{stack.Local.AgentPid(node)}/task";
        stack.Local.KillAgent(node);
        return Eventually.TrueAsync(() => CountThreads(process) <= 1, "the agent has ended");
    }

    private static int CountThreads(string tasks)
    {
        try
        {
            return Directory.GetDirectories(tasks).Length;
        }
        catch (IOException)
        {
            return 0;
        }
    }

    private static async Task<CrashResult> RecoverAsync(ColoTlsStack stack, Job job, string victim, long killed, CancellationToken token)
    {
        string survivor = victim == stack.Local.Primary ? stack.Local.Secondary : stack.Local.Primary;
        (string primary, string secondary) = job.KeepsPrimary ? (victim, survivor) : (survivor, victim);
        await using ReturningGuest guest = new(stack.Target);
        if (!job.KeepsPrimary)
        {
            await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token);
        }

        TimeSpan started = Stopwatch.GetElapsedTime(killed);
        await (job.Kind == Both ? stack.Local.StartAgentAsync(survivor) : Task.CompletedTask);
        await stack.Local.StartAgentAsync(victim);

        // Until the primary serves, its record may still be the one from before the crash.
        TimeSpan served = Stopwatch.GetElapsedTime(killed, await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token));
        Eventually.Bound = TimeSpan.FromMinutes(30);
        await Eventually.TrueAsync(
            () => token.IsCancellationRequested ? Task.FromCanceled<bool>(token) : stack.IsInSyncAsync(primary), "the resync ends");
        await stack.Local.WaitAsync("--for", "Protected");
        (TimeSpan repaired, int writes) = (Stopwatch.GetElapsedTime(killed), guest.Writes);
        return new(
            job.Name, served.TotalSeconds, repaired.TotalSeconds, await stack.ReceivedBytesAsync(secondary), writes,
            guest.LongestMilliseconds, started.TotalSeconds);
    }

    private sealed record Job(string Kind, bool LosesPower, int DataGiB)
    {
        public bool KeepsPrimary => Kind is Restart or Both;

        public string Name => Kind + (LosesPower ? "-power" : "") + (DataGiB == 3 ? "" : $"-{DataGiB}g");
    }
}
