using Colo.Benchmarks.Experiments;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Growth;

/// <summary>The commands of `coloctl local`.</summary>
internal sealed class LocalJobs(JobTimes times, ColoLocal local, string directory)
{
    private const long MiB = 1 << 20;
    private const string Disk = ColoLocal.VolumeName;

    private string[] Password => ["--password-file", Path.Combine(directory, "password")];

    private string Repository => Directory.CreateDirectory(Path.Combine(directory, "backups")).FullName;

    public static async Task RunAsync(JobTimes times, Func<LocalJobs, Task> work, int mebibytes = 64)
    {
        using Workspace workspace = new(Medium.Disk);
        (string directory, _, long bytes) = workspace.PlaceFor("growth", mebibytes * MiB);
        await using ColoLocal local = await ColoLocal.UpAsync(directory, bytes);
        LocalJobs jobs = new(times, local, directory);
        await File.WriteAllTextAsync(jobs.Password[1], "benchmark");
        await work(jobs);
    }

    public async Task VolumesAsync(int count)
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

    public async Task SnapshotsAsync(int count)
    {
        await RepeatAsync(count, "create the last", i => ["snapshot", "create", Disk, "--name", $"s{i}"]);
        await ReadAsync("list", "snapshot", "list");
        await ReadAsync("status", "status");
        await TimeAsync("restore the oldest", () => local.CtlAsync("snapshot", "restore", "s0", "restored"));
        await TimeAsync("switchover", () => local.CtlAsync("switchover", Disk));
        await TimeAsync("delete the oldest", () => local.CtlAsync("snapshot", "delete", "s0"));
        await TimeAsync("revert", () => local.CtlAsync("snapshot", "revert", "s1"));
    }

    public async Task BackupsAsync(int count)
    {
        await RepeatAsync(count, "create the last", _ => ["backup", "create", Disk, "--to", Repository, .. Password]);
        await ReadAsync("list", ["backup", "list", "--from", Repository, .. Password]);
        await CheckAndRestoreAsync();
    }

    public async Task DataAsync(int mebibytes)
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

    public async Task VmsAsync(int count)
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

    private Task ReadAsync(string job, params string[] arguments) => times.ReadAsync(job, () => local.CtlAsync(arguments));

    private Task TimeAsync(string job, Func<Task> work) => times.TimeAsync(job, work);
}
