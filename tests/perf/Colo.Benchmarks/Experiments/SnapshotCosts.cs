using System.CommandLine;
using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;

namespace Colo.Benchmarks.Experiments;

/// <summary>Measures what a snapshot costs the guest: the pause, first writes, and pgbench. Figures are ratios of medians.</summary>
internal static class SnapshotCosts
{
    private const int Rounds = 3;
    private const int Cuts = 9;
    private const int DatabaseSeconds = 5;
    private const long DiskBytes = 1L << 30;

    private static readonly FioJob Flushed = new("4k random, each flushed", "randwrite", 4096, 1) { IsFlushed = true };

    // The amounts are small against the disk, so that nearly every write is the first to its grain.
    private static readonly (FioJob Job, long Bytes)[] Patterns =
    [
        (Flushed, 2 << 20),
        (new("4k random, depth 1", "randwrite", 4096, 1), 8 << 20),
        (new("4k random, depth 32", "randwrite", 4096, 32), 16 << 20),
        (new("8k sequential, each flushed", "write", 8192, 1) { IsFlushed = true }, 4 << 20),
        (new("128k random, depth 1", "randwrite", 128 << 10, 1), 48 << 20),
        (new("1M sequential, depth 4", "write", 1 << 20, 4), 128 << 20),
    ];

    public static Command Create()
    {
        Dictionary<string, Func<Task>> parts =
            new() { ["pause"] = PausesAsync, ["writes"] = FirstWritesAsync, ["pgbench"] = DatabaseAsync };
        Argument<string[]> chosen = new("part") { Arity = ArgumentArity.ZeroOrMore, DefaultValueFactory = _ => [.. parts.Keys] };
        chosen.AcceptOnlyFromAmong([.. parts.Keys]);
        Command command = new("snapshots", "Time the pause of a snapshot, and the writes after it") { chosen };
        command.SetAction(async (parsed, _) =>
        {
            foreach (string part in parsed.GetRequiredValue(chosen))
            {
                await parts[part]();
            }
        });
        return command;
    }

    private static async Task PausesAsync()
    {
        foreach (long length in (long[])[DiskBytes, 1L << 40])
        {
            using Workspace workspace = new(Medium.Disk);
            await using ColoTlsStack stack = await ColoTlsStack.LaunchAsync(workspace.PlaceFor("colo", length), "colo");
            using AgentSnapshots snapshots = new(stack.Local);
            double flushed = 1000 / (await Fio.RunAsync(stack, Flushed, new FioExtent(3, 64 << 20))).Iops;
            await using WriteProbe probe = await WriteProbe.StartAsync(stack.Target);
            await probe.SettleAsync();
            List<double> longest = [];
            for (int cut = 0; cut < Cuts; cut++)
            {
                longest.Add((await probe.AroundAsync(snapshots.TakeAsync, stopGuest: false)).LongestMilliseconds);
            }

            await stack.CheckProtectedAsync();
            Report($"longest write during a snapshot of {length >> 30} GiB / a flushed write, ms", longest, [flushed]);
        }
    }

    private static async Task FirstWritesAsync()
    {
        using Workspace workspace = new(Medium.Disk);
        await using ColoTlsStack plain = await ColoTlsStack.LaunchAsync(workspace.PlaceFor("plain", DiskBytes), "plain");
        await using ColoTlsStack layered = await ColoTlsStack.LaunchAsync(workspace.PlaceFor("layered", DiskBytes), "layered");
        using AgentSnapshots snapshots = new(layered.Local);
        await Fio.RunAsync(plain, FioJob.Fill, new FioExtent(null, DiskBytes) { HasFinalFlush = true });
        await Fio.RunAsync(layered, FioJob.Fill, new FioExtent(null, DiskBytes) { HasFinalFlush = true });
        foreach ((FioJob job, long bytes) in Patterns)
        {
            FioExtent extent = new(null, DiskBytes, bytes) { HasFinalFlush = true, HasNewOffsets = true };
            (List<double> without, List<double> after) = ([], []);
            for (int round = 0; round < Rounds; round++)
            {
                without.Add(1000 / (await Fio.RunAsync(plain, job, extent)).Iops);
                await snapshots.TakeAsync();
                after.Add(1000 / (await Fio.RunAsync(layered, job, extent)).Iops);
                (await snapshots.UsedBytesAsync()).ShouldBeGreaterThan(bytes / 2, "the writes saved too little to count as first writes");
            }

            await plain.CheckProtectedAsync();
            await layered.CheckProtectedAsync();
            Report($"{job.Name}: first write / without a snapshot, ms", after, without);
        }
    }

    private static async Task DatabaseAsync()
    {
        using Workspace workspace = new(Medium.Disk);
        await using DirectoryStack stack = await DirectoryStack.OnClaimAsync(workspace.PlaceFor("claim", 4 * DiskBytes));
        Postgres database = (await stack.WithDatabaseAsync()).Database;
        await database.RunAsync(stack, 8, DatabaseSeconds);
        foreach (int clients in (int[])[1, 8])
        {
            (List<double> without, List<double> after) = ([], []);
            for (int round = 0; round < Rounds; round++)
            {
                without.Add((await database.RunAsync(stack, clients, DatabaseSeconds)).Iops);
                after.Add(await stack.WithSnapshotAsync(async () => (await database.RunAsync(stack, clients, DatabaseSeconds)).Iops));
            }

            await stack.CheckProtectedAsync();
            Report($"pgbench with {clients} clients: after a snapshot / without, TPS", after, without);
        }
    }

    private static void Report(string what, IReadOnlyList<double> ours, IReadOnlyList<double> reference) => Console.WriteLine(string.Create(
        CultureInfo.InvariantCulture,
        $"{what,-75} {Median.Of(ours),8:F2} {Median.Of(reference),8:F2}  ratio {Median.Of(ours) / Median.Of(reference),5:F2}"
        + $"  (from {ours.Min():F2} to {ours.Max():F2})"));
}
