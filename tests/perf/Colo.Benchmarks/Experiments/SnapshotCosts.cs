using System.CommandLine;
using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Measures what a snapshot costs the guest: the pause, first writes, a merge and pgbench. Ratios are of medians.</summary>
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
        Dictionary<string, Func<Task>> parts = new()
        {
            ["pause"] = PausesAsync,
            ["writes"] = FirstWritesAsync,
            ["merge"] = MergeAsync,
            ["pgbench"] = DatabaseAsync,
            ["backups"] = BackupsAsync,
        };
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
            (List<LoadResult> without, List<LoadResult> after) = ([], []);
            for (int round = 0; round < Rounds; round++)
            {
                without.Add(await Fio.RunAsync(plain, job, extent));
                await layered.Local.CtlAsync("snapshot", "create", "--name", "measured");
                after.Add(await Fio.RunAsync(layered, job, extent));
                (await snapshots.UsedBytesAsync()).ShouldBeGreaterThan(bytes / 2, "the writes saved too little to count as first writes");
                await DeleteLastAsync(layered, snapshots, "measured");
            }

            await plain.CheckProtectedAsync();
            await layered.CheckProtectedAsync();
            Compare("first write", load => 1000 / load.Iops);
            Compare("their p99", load => load.P99Microseconds / 1000);
            Compare("the longest", load => load.MaxMicroseconds / 1000);

            void Compare(string what, Func<LoadResult, double> figure) =>
                Report($"{job.Name}: {what} / without a snapshot, ms", [.. after.Select(figure)], [.. without.Select(figure)]);
        }
    }

    /// <summary>The older snapshot takes over the whole disk from the deleted one, while the guest flushes each write.</summary>
    private static async Task MergeAsync()
    {
        using Workspace workspace = new(Medium.Disk);
        await using ColoTlsStack stack = await ColoTlsStack.LaunchAsync(workspace.PlaceFor("merged", DiskBytes), "merged");
        using AgentSnapshots snapshots = new(stack.Local);
        FioExtent whole = new(null, DiskBytes) { HasFinalFlush = true, HasNewOffsets = true };
        await Fio.RunAsync(stack, FioJob.Fill, whole);
        (List<double[]> before, List<double[]> during) = ([], []);
        for (int round = 0; round < Rounds; round++)
        {
            await stack.Local.CtlAsync("snapshot", "create", "--name", "older");
            await stack.Local.CtlAsync("snapshot", "create", "--name", "newer");
            await Fio.RunAsync(stack, FioJob.Fill, whole);
            (await snapshots.UsedBytesAsync()).ShouldBeGreaterThan(DiskBytes / 2, "the newer snapshot has too little to merge");
            await using (WriteProbe probe = await WriteProbe.StartAsync(stack.Target, flushes: true))
            {
                before.Add(await probe.DuringAsync(() => Task.Delay(TimeSpan.FromSeconds(DatabaseSeconds))));
                await stack.Local.CtlAsync("snapshot", "delete", "newer");
                during.Add(await probe.DuringAsync(() => snapshots.WaitForLayersAsync(1)));
            }

            await DeleteLastAsync(stack, snapshots, "older");
        }

        await stack.CheckProtectedAsync();
        Compare("median write during a merge / before, ms", Median.Of);
        Compare("mean write during a merge / before, ms", writes => writes.Average());
        Compare("longest write during a merge / before, ms", writes => writes.Max());
        Compare("duration of the merge / of the run before, s", writes => writes.Sum() / 1000);

        void Compare(string what, Func<double[], double> figure) => Report(what, [.. during.Select(figure)], [.. before.Select(figure)]);
    }

    private static async Task DeleteLastAsync(ColoTlsStack stack, AgentSnapshots snapshots, string name)
    {
        await stack.Local.CtlAsync("snapshot", "delete", name);
        await snapshots.WaitForLayersAsync(0);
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

    /// <summary>A minute with a backup and the deletion of the one before, between two half minutes without any snapshot.</summary>
    private static async Task BackupsAsync()
    {
        const int Clients = 8, MinuteSeconds = 60;
        const string Target = "local";
        using Workspace workspace = new(Medium.Disk);
        StackPlace place = workspace.PlaceFor("claim", 4 * DiskBytes);
        (MutualTls tls, int port) = (await MutualTls.CreateAsync(place), LoopbackPort.FindFree());
        await using RunningTool server = await tls.StartBackupAsync(place, port);
        await using DirectoryStack stack = await DirectoryStack.OnClaimAsync(
            place, tls with { OperatorArguments = [.. tls.OperatorArguments, $"--backup-target={Target}=127.0.0.1:{port}"] });
        Postgres database = (await stack.WithDatabaseAsync()).Database;
        await RunAsync(DatabaseSeconds);
        double before = await RunAsync(MinuteSeconds / 2);

        // The measured backup gets the changes of a whole minute.
        await stack.TakeSnapshotAsync("former", Target);
        await RunAsync(MinuteSeconds);
        Task<double> during = RunAsync(MinuteSeconds);
        await stack.TakeSnapshotAsync("measured", Target);
        await stack.DeleteSnapshotAsync("former");
        during.IsCompleted.ShouldBeFalse("the backup took more than its minute");
        await during;
        await stack.DeleteSnapshotAsync("measured");
        double after = await RunAsync(MinuteSeconds / 2);
        await stack.CheckProtectedAsync();
        Report($"pgbench with {Clients} clients: with a backup a minute / without, TPS", [await during], [(before + after) / 2]);
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"without: {before:F0} before, and {after:F0} afterwards"));

        async Task<double> RunAsync(int seconds) => (await database.RunAsync(stack, Clients, seconds)).Iops;
    }

    private static void Report(string what, IReadOnlyList<double> ours, IReadOnlyList<double> reference) => Console.WriteLine(string.Create(
        CultureInfo.InvariantCulture,
        $"{what,-75} {Median.Of(ours),8:F2} {Median.Of(reference),8:F2}  ratio {Median.Of(ours) / Median.Of(reference),5:F2}"
        + $"  (from {ours.Min():F2} to {ours.Max():F2})"));
}
