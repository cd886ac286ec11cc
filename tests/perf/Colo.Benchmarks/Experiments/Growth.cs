using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Experiments;

/// <summary>Times the commands of `coloctl local` with a small input, and with one ten times as large.</summary>
internal sealed class Growth(ColoLocal local, string directory)
{
    private const int Factor = 10, Reads = 3;
    private const long MiB = 1 << 20;
    private const string Disk = ColoLocal.VolumeName;

    private static readonly Dictionary<string, (int Small, Func<Growth, int, Task> RunAsync)> Inputs = new(StringComparer.Ordinal)
    {
        ["volumes"] = (10, (run, count) => run.VolumesAsync(count)),
        ["snapshots"] = (6, (run, count) => run.SnapshotsAsync(count)),
        ["backups"] = (10, (run, count) => run.BackupsAsync(count)),
        ["MiB"] = (200, (run, count) => run.DataAsync(count)),
        ["vms"] = (2, (run, count) => run.VmsAsync(count)),
    };

    private readonly List<(string Job, double Seconds)> times = [];

    private string[] Password => ["--password-file", Path.Combine(directory, "password")];

    private string Repository => Directory.CreateDirectory(Path.Combine(directory, "backups")).FullName;

    public static Command Create()
    {
        Argument<string[]> inputs = new("input") { DefaultValueFactory = _ => [.. Inputs.Keys] };
        inputs.AcceptOnlyFromAmong([.. Inputs.Keys]);
        Command command = new("growth", "Time the commands of `coloctl local` with a small input and one ten times as large") { inputs };
        command.SetAction(async (parsed, _) =>
        {
            foreach (string input in parsed.GetValue(inputs)!)
            {
                int count = Inputs[input].Small;
                Console.WriteLine($"{input,-28}{count,9}{Factor * count,9}  ratio");
                foreach (((string job, double small), (string, double Seconds) large) in
                    (await MeasureAsync(input, count)).Zip(await MeasureAsync(input, Factor * count)))
                {
                    Console.WriteLine(string.Create(
                        CultureInfo.InvariantCulture, $"  {job,-26}{small,7:F2} s{large.Seconds,7:F2} s{large.Seconds / small,7:F1}"));
                }
            }
        });
        return command;
    }

    private static async Task<List<(string Job, double Seconds)>> MeasureAsync(string input, int count)
    {
        using Workspace workspace = new(Medium.Disk);
        (string directory, _, long bytes) = workspace.PlaceFor("growth", (input == "MiB" ? count : 64) * MiB);
        await using ColoLocal local = await ColoLocal.UpAsync(directory, bytes);
        Growth run = new(local, directory);
        await File.WriteAllTextAsync(run.Password[1], "benchmark");
        await Inputs[input].RunAsync(run, count);
        return run.times;
    }

    private async Task VolumesAsync(int count)
    {
        string manifests = Manifests("ReplicatedVolume", count - 1, "size: 1Gi");
        await TimeAsync("up, all new", () => local.ApplyAsync(manifests, "--timeout", "5m"));
        await TimeAsync("up, unchanged", () => local.ApplyAsync(manifests));
        await ReadAsync("status", "status");
        await ReadAsync("status -o json", "status", "-o", "json");
        await ReadAsync("status of one", "status", Disk);
        await ReadAsync("events", "events");
        await TimeAsync("switchover of one", () => local.CtlAsync("switchover", Disk));
        await TimeAsync("down", () => local.CtlAsync("down"));
        await TimeAsync("up, after down", () => local.ApplyAsync(manifests, "--timeout", "5m"));
    }

    private async Task SnapshotsAsync(int count)
    {
        await RepeatAsync(count, "create the last", i => ["snapshot", "create", Disk, "--name", $"s{i}"]);
        await ReadAsync("list", "snapshot", "list");
        await ReadAsync("status", "status");
        await TimeAsync("restore the oldest", () => local.CtlAsync("snapshot", "restore", "s0", "restored"));
        await TimeAsync("switchover", () => local.CtlAsync("switchover", Disk));
        await TimeAsync("delete the oldest", () => local.CtlAsync("snapshot", "delete", "s0"));
        await TimeAsync("revert", () => local.CtlAsync("snapshot", "revert", "s1"));
    }

    private async Task BackupsAsync(int count)
    {
        await RepeatAsync(count, "create the last", _ => ["backup", "create", Disk, "--to", Repository, .. Password]);
        await ReadAsync("list", ["backup", "list", "--from", Repository, .. Password]);
        await CheckAndRestoreAsync();
    }

    private async Task DataAsync(int mebibytes)
    {
        await WriteAsync(FioJob.Fill, new(null, mebibytes * MiB) { HasFinalFlush = true });
        await TimeAsync("verify", () => local.CtlAsync("verify", Disk));
        await TimeAsync("resync", async () =>
        {
            await local.CtlAsync("resync", Disk, "--node", local.Secondary);
            await local.WaitAsync(Disk, "--timeout", "5m");
        });
        await TimeAsync("snapshot create", () => local.CtlAsync("snapshot", "create", Disk, "--name", "s"));
        await TimeAsync("snapshot restore", () => local.CtlAsync("snapshot", "restore", "s", "clone", "--timeout", "5m"));
        await TimeAsync("backup create", () => local.CtlAsync(["backup", "create", Disk, "--to", Repository, .. Password]));
        await CheckAndRestoreAsync();
    }

    private async Task VmsAsync(int count)
    {
        string manifests = Manifests("ProtectedVirtualMachine", count, "memory: 64Mi, disks: [{name: root, size: 16Mi}]");
        await TimeAsync("up, all new", () => local.ApplyAsync(manifests, "--timeout", "5m"));
        await ReadAsync("vm status", "vm", "status");
        await TimeAsync("migrate one", () => local.CtlAsync("vm", "migrate", "x0"));
        await TimeAsync("test-failover of one", () => local.CtlAsync("vm", "test-failover", "x1"));
    }

    private async Task CheckAndRestoreAsync()
    {
        await TimeAsync("backup check", () => local.CtlAsync(["backup", "check", "--from", Repository, .. Password]));
        await TimeAsync("backup restore", () => local.CtlAsync(["backup", "restore", Disk, "back", "--from", Repository, .. Password]));
    }

    private static string Manifests(string kind, int count, string spec) => string.Join("\n---\n", Enumerable.Range(0, count)
        .Select(i => $"{{apiVersion: colo.dev/v1alpha1, kind: {kind}, metadata: {{name: x{i}}}, spec: {{{spec}}}}}"));

    /// <summary>Changes 1 MiB before each command.</summary>
    private async Task RepeatAsync(int count, string job, Func<int, string[]> arguments)
    {
        for (int i = 0; i < count; i++)
        {
            await WriteAsync(FioJob.Fill, new(null, MiB) { OffsetBytes = i % 64 * MiB });
            await (i < count - 1 ? local.CtlAsync(arguments(i)) : TimeAsync(job, () => local.CtlAsync(arguments(i))));
        }
    }

    private Task<LoadResult> WriteAsync(FioJob job, FioExtent extent) =>
        Fio.RunAsync(new LocalVolume(local, Disk, new(local.GuestSocket, local.GuestExport)), job, extent);

    private Task ReadAsync(string job, params string[] arguments) => TimeAsync(job, () => local.CtlAsync(arguments), Reads);

    private async Task TimeAsync(string job, Func<Task> work, int rounds = 1)
    {
        List<double> seconds = [];
        while (seconds.Count < rounds)
        {
            long start = Stopwatch.GetTimestamp();
            await work();
            seconds.Add(Stopwatch.GetElapsedTime(start).TotalSeconds);
        }

        times.Add((job, Median.Of(seconds)));
    }
}
