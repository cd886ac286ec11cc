using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Chart.Tests.Cluster;

/// <summary>
/// Runs a program with the chart's arguments, certificates and service account. It emulates the downward API and the mounts.
/// </summary>
internal sealed class ShippedProgram : IAsyncDisposable
{
    private readonly RunningTool process;

    private ShippedProgram(RunningTool process, string metrics)
    {
        this.process = process;
        Metrics = metrics;
    }

    /// <summary>host:port of /metrics and /readyz.</summary>
    public string Metrics { get; }

    public string Log => process.Output + process.Error;

    public bool HasExited => process.Process.HasExited;

    /// <summary>Starts an agent on free ports. <paramref name="root"/> must be short, because it holds unix sockets.</summary>
    /// <param name="chart">The folder of another chart than this repository's.</param>
    public static async Task<ShippedProgram> StartAgentAsync(InstalledChart cluster, string node, string root, string? chart = null)
    {
        int metrics = LoopbackPort.FindFree();
        Manifest daemonSet = await RenderAsync(
            chart, "agent-daemonset.yaml",
            "--set", "agent.listenAddress=127.0.0.1", "--set", $"agent.ports.metrics={metrics}",
            "--set", $"agent.ports.grpc={LoopbackPort.FindFree()}",
            "--set", $"agent.ports.replication={LoopbackPort.FindFree()}", "--set", $"agent.runDirectory={root}",
            "--set", $"csi.kubeletDirectory={root}/kubelet",
            "--set", $"agent.pools[0].name=default,agent.pools[0].path={root}/pool", "--set", $"agent.memoryBuffer.path={root}/memory");
        return await StartAsync(cluster, "agent", daemonSet, node, root, $"127.0.0.1:{metrics}");
    }

    public static async Task<ShippedProgram> StartOperatorAsync(
        InstalledChart cluster, string root, string? chart = null, string name = "operator-0", params IReadOnlyList<string> more)
    {
        int metrics = LoopbackPort.FindFree();

        // On a busy machine the leader may miss a renewal, and no kubelet would restart it here.
        Manifest deployment =
            await RenderAsync(chart, "operator-deployment.yaml", ["--set", $"operator.port={metrics},operator.leaderLease=60s", .. more]);
        return await StartAsync(cluster, "operator", deployment, name, root, $"127.0.0.1:{metrics}");
    }

    public Task LoggedAsync(string text) => Eventually.TrueAsync(
        () => HasExited ? throw new InvalidOperationException(Log) : Log.Contains(text, StringComparison.Ordinal), $"it logs '{text}'");

    public ValueTask DisposeAsync() => process.DisposeAsync();

    private static async Task<Manifest> RenderAsync(string? chart, string template, params IReadOnlyList<string> values) =>
        Manifest.Parse((await ColoChart.HelmAsync(
        [
            "template", ColoChart.Release, chart ?? ColoChart.Folder, "--namespace", ColoChart.Namespace,
            "--kube-version", ColoChart.Newest, $"--show-only=templates/{template}", .. values,
        ])).EnsureSuccess()).Single();

    private static async Task<ShippedProgram> StartAsync(
        InstalledChart cluster, string role, Manifest workload, string name, string root, string metrics)
    {
        JsonNode pod = workload.Spec["template"]!["spec"]!;
        foreach (string volume in new[] { "tls", "authority" })
        {
            await MountAsync(cluster, pod, volume, Directory.CreateDirectory(Path.Combine(root, volume)).FullName);
        }

        string account = (string)pod["serviceAccountName"]!;
        JsonArray secrets = [.. pod["volumes"]!.AsArray().Where(v => v!["secret"] is not null).Select(v => v!.DeepClone())];
        await cluster.Server.SendAsync(
            HttpMethod.Delete, $"/api/v1/namespaces/{ColoChart.Namespace}/pods/{role}-{name}?gracePeriodSeconds=0");
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: Pod
            metadata: {name: {{role}}-{{name}}, namespace: {{ColoChart.Namespace}}}
            spec: {nodeName: {{name}}, serviceAccountName: {{account}}, automountServiceAccountToken: false,
              containers: [{name: {{role}}, image: none}], volumes: {{secrets.ToJsonString()}} }
            """);
        string kubeconfig = await cluster.Server.KubeconfigForServiceAccountAsync(ColoChart.Namespace, account, $"{role}-{name}");
        string[] arguments =
        [
            .. workload.Arguments.Select(a => a
                .Replace("$(POD_NAMESPACE)", ColoChart.Namespace, StringComparison.Ordinal)
                .Replace("$(POD_NAME)", name, StringComparison.Ordinal)
                .Replace("$(NODE_NAME)", name, StringComparison.Ordinal)
                .Replace("$(POD_IP)", "127.0.0.1", StringComparison.Ordinal)
                .Replace("/etc/colo/", root + "/", StringComparison.Ordinal)),
        ];
        arguments.ShouldAllBe(a => !a.Contains("$(", StringComparison.Ordinal));
        string project = role == "agent" ? "Colo.Agent" : "Colo.Operator";

        // The agent's variables name paths of a node.
        Dictionary<string, string> variables = workload.Container["env"]!.AsArray().Where(v => role != "agent" && v!["value"] is not null)
            .ToDictionary(v => (string)v!["name"]!, v => (string)v!["value"]!, StringComparer.Ordinal);
        string program = Built.Program(project, $"colo-{role}");
        return new(RunningTool.Start(program, [.. arguments, "--kubeconfig", kubeconfig], variables), metrics);
    }

    /// <summary>Mounts the Secret of that volume, if the pod has one. Like a kubelet, it waits for the listed items.</summary>
    private static async Task MountAsync(InstalledChart cluster, JsonNode pod, string volume, string directory)
    {
        JsonNode? source = pod["volumes"]!.AsArray().FirstOrDefault(v => (string)v!["name"]! == volume);
        if (source?["secret"] is { } secret)
        {
            string name = (string)secret["secretName"]!;
            foreach (string key in (secret["items"]?.AsArray() ?? []).Select(item => (string)item!["key"]!))
            {
                await Eventually.TrueAsync(async () => await cluster.SecretAsync(name, key) != "", $"{name} has {key}");
            }

            JsonNode data = (await cluster.Admin.JsonAsync("get", "secret", name, "-n", ColoChart.Namespace))["data"]!;
            foreach ((string key, JsonNode? value) in data.AsObject())
            {
                await File.WriteAllBytesAsync(Path.Combine(directory, key), Convert.FromBase64String((string)value!));
            }
        }
    }
}
