using System.CommandLine;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Experiments;

/// <summary>Measures the 99th percentile of a database's commits beside other work on its pool, against alone.</summary>
internal static class Neighbours
{
    private const long GiB = 1L << 30, NeighbourBytes = 8 * GiB;
    private const int Seconds = 3, Rounds = 3;
    private const double Goal = 2;

    public static Command Create()
    {
        Command command = new("neighbours", "Measure commits beside a limited volume, a resync and a verify");
        command.SetAction((_, token) => RunAsync(token));
        return command;
    }

    private static async Task RunAsync(CancellationToken token)
    {
        using Workspace workspace = new(Medium.Disk);
        await using ColoLocal local = await ColoLocal.UpAsync(workspace.PlaceFor("neighbours", GiB).Directory, GiB);
        string size = $"size: {NeighbourBytes}";
        LocalVolume database = await LocalVolume.ApplyAsync(local, "database", "size: 1Gi");
        LocalVolume neighbour = await LocalVolume.ApplyAsync(local, "neighbour", size);
        await Fio.RunAsync(database, FioJob.Fill, new(null, GiB) { HasFinalFlush = true });
        await Fio.RunAsync(neighbour, FioJob.Fill, new(null, NeighbourBytes / 2) { HasFinalFlush = true });
        await CommitsAsync();

        Alternation.PrintHeader("beside", "alone");
        await CompareAsync("unlimited writes", WriteAsync);
        await LocalVolume.ApplyAsync(local, "neighbour", $"{size}, limits: {{bytesPerSecond: 20Mi}}");
        await CompareAsync("writes of 20 MiB/s", WriteAsync);
        await CompareAsync("a resync", async () =>
        {
            await local.CtlAsync("resync", "neighbour", "--node", local.Secondary);
            await local.WaitAsync("neighbour", "--timeout", "5m");
        });
        await CompareAsync("a verify", () => local.CtlAsync("verify", "neighbour"));

        Task WriteAsync() => Fio.RunAsync(neighbour, GoalJob.Sequential, new(Seconds + 2, NeighbourBytes / 2) { HasFinalFlush = true });

        async Task<double> CommitsAsync()
        {
            LoadResult result = await Fio.RunAsync(database, GoalJob.Commit, new(Seconds, GiB));
            return result.P99Microseconds + result.FlushP99Microseconds;
        }

        Task CompareAsync(string name, Func<Task> work) => new Alternation(Rounds, token).CompareAsync(name, "µs", Goal, async (side, _) =>
        {
            // The command needs that long to start.
            Task beside = side == 0 ? work() : Task.CompletedTask;
            await Task.WhenAny(beside, Task.Delay(TimeSpan.FromSeconds(1), token));
            double commits = await CommitsAsync();
            await beside;
            return commits;
        });
    }
}
