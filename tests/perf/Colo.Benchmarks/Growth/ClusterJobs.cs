using Colo.Benchmarks.Stacks;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Growth;

/// <summary>kubectl and the plugin, with a real API server, operator, colo-backup and two agents, all with TLS.</summary>
internal sealed class ClusterJobs(JobTimes times, ColoCluster cluster)
{
    private const string Namespace = "growth";
    private const string Target = "folder";

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    public static async Task RunAsync(JobTimes times, Func<ClusterJobs, Task> work)
    {
        await using KubeApiServer api = await KubeApiServer.StartAsync();
        await api.CreateAsync("/api/v1/namespaces", Namespace);
        await using ColoCluster cluster = await ColoCluster.StartAsync(api, Namespace);
        string directory = Directory.CreateDirectory(cluster.File("backups")).FullName;
        StackPlace place = new(directory, directory, LengthBytes: 0);
        (MutualTls tls, int port) = (await MutualTls.CreateAsync(place), LoopbackPort.FindFree());
        await using RunningTool backups = await tls.StartBackupAsync(place, port);
        foreach (string letter in (string[])["a", "b"])
        {
            await cluster.AddNodeAsync(letter, [.. tls.AgentArguments, "--source-allow", "127.0.0.1/32"]);
        }

        await using OperatorProcess running =
            cluster.StartOperator([.. tls.OperatorArguments, $"--backup-target={Target}=127.0.0.1:{port}"]);
        await cluster.CreateVolumeAsync("first");
        await cluster.PhaseAsync("first", "Protected");
        await work(new(times, cluster));
    }

    public async Task VolumesAsync(int count)
    {
        string manifests = string.Join("\n", Enumerable.Range(1, count - 1).Select(i =>
            $"---\n{{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {{name: x{i}}}, spec: {{size: 16Mi}}}}"));
        await times.TimeAsync("apply, until all are Protected", async () =>
        {
            await cluster.Admin.ApplyAsync(manifests, "-n", Namespace);
            foreach (int i in Enumerable.Range(1, count - 1))
            {
                await cluster.PhaseAsync($"x{i}", "Protected");
            }
        });
        await times.ReadAsync("kubectl get", () => cluster.Admin.OutputAsync("get", "rvol", "-n", Namespace));
        await ReadAsync("status");
        await ReadAsync("status", "first");
        await ReadAsync("events");
        await ReadAsync("nodes");
        await times.ReadAsync("doctor", () => PluginAsync("doctor"));
        await TimeAsync("switchover of one", "switchover", "first");
        await times.TimeAsync("kubectl delete of all", () => cluster.Admin.OutputAsync("delete", "rvol", "--all", "-n", Namespace));
    }

    public async Task SnapshotsAsync(int count)
    {
        foreach (int i in Enumerable.Range(0, count - 1))
        {
            await RequireAsync("snapshot", "create", "first", "--name", $"s{i}");
        }

        await TimeAsync("create the last", "snapshot", "create", "first", "--name", "last");
        await ReadAsync("snapshot", "list");
        await TimeAsync("restore the oldest", "snapshot", "restore", "s0", "restored");
        await TimeAsync("delete the oldest", "snapshot", "delete", "s0");
        await TimeAsync("revert", "snapshot", "revert", "s1");
    }

    /// <summary>Changes 1 MiB before each backup.</summary>
    public async Task BackupsAsync(int count)
    {
        string disk = (await cluster.StatusAsync("first", "endpoint.uri"))!;
        foreach (int i in Enumerable.Range(0, count))
        {
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", $"write -P {i + 1} {i % 16}M 1M", disk)).EnsureSuccess();
            await (i < count - 1 ? BackUpAsync($"s{i}") : times.TimeAsync("apply the last, until Ready", () => BackUpAsync("last")));
        }

        await ReadAsync("snapshot", "list");
        await TimeAsync("backup check", "backup", "check", "first");
        await TimeAsync("restore the oldest", "snapshot", "restore", "s0", "restored");
        await TimeAsync("delete the oldest", "snapshot", "delete", "s0");
    }

    /// <summary>Only the newest stays on the nodes, which hold at most 64 snapshots of a volume.</summary>
    private async Task BackUpAsync(string name)
    {
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: {{name}}, namespace: {{Namespace}}}
            spec: {volume: first, backupTarget: {{Target}}, keepLocal: false}
            """);
        await cluster.Admin.OutputAsync("wait", "replicatedvolumesnapshot", name, "-n", Namespace, "--for=jsonpath={.status.phase}=Ready");
    }

    private Task ReadAsync(params string[] arguments) => times.ReadAsync(string.Join(' ', arguments), () => RequireAsync(arguments));

    private Task TimeAsync(string job, params string[] arguments) => times.TimeAsync(job, () => RequireAsync(arguments));

    private async Task RequireAsync(params string[] arguments) => (await PluginAsync(arguments)).EnsureSuccess();

    private Task<ToolResult> PluginAsync(params string[] arguments) => Tool.RunAsync(
        Built.Program("Colo.Cli", "kubectl-colo"), [.. arguments, "--kubeconfig", cluster.Admin.Kubeconfig, "-n", Namespace], Patience);
}
