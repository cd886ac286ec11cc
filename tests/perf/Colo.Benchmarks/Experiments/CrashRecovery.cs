using System.Diagnostics;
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

    private const string Restart = "restart";
    private const string Failover = "failover";
    private const string Secondary = "secondary";

    private static readonly Job[] All =
        [.. from gib in new[] { 3, 24 } from kind in new[] { Restart, Failover, Secondary } select new Job(kind, gib)];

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
                job.Kind == Restart ? "  failover: {policy: Manual}" : "");
            await Fio.RunAsync(stack, FioJob.Fill, new(null, (long)job.DataGiB << 30) { HasFinalFlush = true });
            progress($"{Name} {job.Name}: killing an agent under load");
            string victim = job.Kind == Secondary ? stack.Local.Secondary : stack.Local.Primary;
            results.Add(await RecoverAsync(stack, job, victim, await KillUnderLoadAsync(stack, victim, plan.Seconds, token), token));
        }

        return results.Count > 0 ? results : throw new NotSupportedException($"The jobs of {Name} are {string.Join(", ", Jobs)}.");
    }

    /// <summary>Returns the timestamp of the kill.</summary>
    private static async Task<long> KillUnderLoadAsync(ColoTlsStack stack, string victim, int seconds, CancellationToken token)
    {
        FioExtent extent = new(seconds + FioExtent.BoundSeconds, GoalPlan.VolumeBytes) { HasNewOffsets = true };
        await using RunningTool load = RunningTool.Start("fio", ["--thread", .. Fio.Arguments(stack, GoalJob.Random32, extent)]);
        await Task.Delay(TimeSpan.FromSeconds(seconds), token);
        await stack.CheckProtectedAsync();
        load.Process.HasExited.ShouldBeFalse(load.Error);
        string process = $"/proc/{stack.ServerPids[victim == stack.Local.Primary ? 0 : 1]}/task";
        stack.Local.KillAgent(victim);
        long killed = Stopwatch.GetTimestamp();
        await load.DisposeAsync();

        // A thread in a flush ends late, and until then the agent keeps its sockets and locks.
        await Eventually.TrueAsync(() => CountThreads(process) <= 1, "the agent has ended");
        return killed;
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
        (string primary, string secondary) = job.Kind == Restart ? (victim, survivor) : (survivor, victim);
        await using ReturningGuest guest = new(stack.Target);
        if (job.Kind != Restart)
        {
            await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token);
        }

        TimeSpan started = Stopwatch.GetElapsedTime(killed);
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

    private sealed record Job(string Kind, int DataGiB)
    {
        public string Name => DataGiB == 3 ? Kind : $"{Kind}-{DataGiB}g";
    }
}
