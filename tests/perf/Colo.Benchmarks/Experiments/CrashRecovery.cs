using System.Diagnostics;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Report;
using Colo.Benchmarks.Stacks;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Kills the primary's agent under random writes, and measures the way back to Protected.</summary>
internal static class CrashRecovery
{
    public const string Name = "crash";

    private const string Restart = "restart";
    private const string Failover = "failover";
    private const long DataBytes = 3L << 30;

    public static IReadOnlyList<string> Jobs { get; } = [Restart, Failover];

    public static async Task<IReadOnlyList<CrashResult>> RunAsync(GoalPlan plan, Action<string> progress, CancellationToken token)
    {
        await plan.CheckDiskAsync();
        List<CrashResult> results = [];
        foreach (string job in Jobs.Where(plan.HasJob).SelectMany(job => Enumerable.Repeat(job, plan.Rounds)))
        {
            progress($"{Name} {job}: writing {DataBytes >> 30} GiB");
            using Workspace workspace = new(plan.Disk);
            await using ColoTlsStack stack = await ColoTlsStack.LaunchAsync(
                workspace.PlaceFor(Name, GoalPlan.VolumeBytes), StackRecipes.Ours, job == Restart ? "  failover: {policy: Manual}" : "");
            await Fio.RunAsync(stack, FioJob.Fill, new(null, DataBytes) { HasFinalFlush = true });
            progress($"{Name} {job}: killing the primary under load");
            results.Add(await RecoverAsync(stack, job, await KillUnderLoadAsync(stack, plan.Seconds, token), token));
        }

        return results.Count > 0 ? results : throw new NotSupportedException($"The jobs of {Name} are {Restart} and {Failover}.");
    }

    /// <summary>Returns the timestamp of the kill.</summary>
    private static async Task<long> KillUnderLoadAsync(ColoTlsStack stack, int seconds, CancellationToken token)
    {
        FioExtent extent = new(seconds + FioExtent.BoundSeconds, GoalPlan.VolumeBytes) { HasNewOffsets = true };
        await using RunningTool load = RunningTool.Start("fio", ["--thread", .. Fio.Arguments(stack, GoalJob.Random32, extent)]);
        await Task.Delay(TimeSpan.FromSeconds(seconds), token);
        await stack.CheckProtectedAsync();
        load.Process.HasExited.ShouldBeFalse(load.Error);
        string process = $"/proc/{stack.ServerPids[0]}/task";
        stack.Local.KillAgent(stack.Local.Primary);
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

    private static async Task<CrashResult> RecoverAsync(ColoTlsStack stack, string job, long killed, CancellationToken token)
    {
        (string victim, string survivor) = (stack.Local.Primary, stack.Local.Secondary);
        (string primary, string secondary) = job == Restart ? (victim, survivor) : (survivor, victim);
        await using ReturningGuest guest = new(stack.Target);
        if (job == Failover)
        {
            await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token);
        }

        await stack.Local.StartAgentAsync(victim);

        // Until the primary serves, its record may still be the one from before the crash.
        TimeSpan served = Stopwatch.GetElapsedTime(killed, await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token));
        Eventually.Bound = TimeSpan.FromMinutes(30);
        await Eventually.TrueAsync(
            () => token.IsCancellationRequested ? Task.FromCanceled<bool>(token) : stack.IsInSyncAsync(primary), "the resync ends");
        await stack.Local.WaitAsync("--for", "Protected");
        (TimeSpan repaired, int writes) = (Stopwatch.GetElapsedTime(killed), guest.Writes);
        return new(
            job, served.TotalSeconds, repaired.TotalSeconds, await stack.ReceivedBytesAsync(secondary), writes, guest.LongestMilliseconds);
    }
}
