using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Growth;

/// <summary>kubectl and the plugin, with a real API server, operator and two agents.</summary>
internal sealed class ClusterJobs(JobTimes times, ColoCluster cluster)
{
    private const string Namespace = "growth";

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    public static async Task RunAsync(JobTimes times, Func<ClusterJobs, Task> work)
    {
        await using KubeApiServer api = await KubeApiServer.StartAsync();
        await api.CreateAsync("/api/v1/namespaces", Namespace);
        await using ColoCluster cluster = await ColoCluster.StartAsync(api, Namespace, "a", "b");
        await using OperatorProcess running = cluster.StartOperator();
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
            (await PluginAsync("snapshot", "create", "first", "--name", $"s{i}")).EnsureSuccess();
        }

        await TimeAsync("create the last", "snapshot", "create", "first", "--name", "last");
        await ReadAsync("snapshot", "list");
        await TimeAsync("restore the oldest", "snapshot", "restore", "s0", "restored");
        await TimeAsync("delete the oldest", "snapshot", "delete", "s0");
        await TimeAsync("revert", "snapshot", "revert", "s1");
    }

    private Task ReadAsync(params string[] arguments) =>
        times.ReadAsync(string.Join(' ', arguments), async () => (await PluginAsync(arguments)).EnsureSuccess());

    private Task TimeAsync(string job, params string[] arguments) =>
        times.TimeAsync(job, async () => (await PluginAsync(arguments)).EnsureSuccess());

    private Task<ToolResult> PluginAsync(params string[] arguments) => Tool.RunAsync(
        Built.Program("Colo.Cli", "kubectl-colo"), [.. arguments, "--kubeconfig", cluster.Admin.Kubeconfig, "-n", Namespace], Patience);
}
