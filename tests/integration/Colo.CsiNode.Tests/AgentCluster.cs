using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.CsiNode.Tests;

/// <summary>An API server, an operator and two agents. Node "a" also has a keeper and CSI. The tests play its kubelet.</summary>
public sealed class AgentCluster : IAsyncLifetime
{
    internal const string Namespace = "csi-node";

    private readonly KubeApiServerFixture api = new();
    private ColoCluster? cluster;
    private OperatorProcess? @operator;
    private bool freesPods;

    internal TestNode Node { get; } = new();

    internal ColoCluster Cluster => cluster ?? throw KubePrograms.Skip();

    internal AgentUnderTest Agent => Cluster["a"];

    /// <summary>A command that runs node "a" elsewhere, with its keeper. It gets the agent's command line.</summary>
    internal IReadOnlyList<string> Launcher { get; set; } = [];

    /// <summary>Most tests check that an unstage leaves no device behind.</summary>
    internal string DeviceReuseDelay { get; init; } = "0s";

    /// <summary>If null, the pools are on tmpfs.</summary>
    internal string? PoolsDirectory { get; init; }

    internal IReadOnlyList<string> AgentArguments { get; init; } = [];

    internal IReadOnlyList<string> OperatorArguments { get; init; } = [];

    public async ValueTask InitializeAsync()
    {
        if (!await KubePrograms.AreAvailableAsync())
        {
            return;
        }

        await api.InitializeAsync();
        await api.Server.CreateAsync("/api/v1/namespaces", Namespace);
        if (Launcher.Count == 0)
        {
            await Node.StartKeeperAsync();
            await Node.StartToolsAsync();
        }

        cluster = await ColoCluster.StartAsync(api.Server, Namespace);
        Cluster.PoolsDirectory = PoolsDirectory;
        await Cluster.AddNodeAsync("b", AgentArguments);
        Cluster.Launcher = Launcher;
        await Cluster.AddNodeAsync(
            "a",
            [
                "--csi-kubelet-directory", Node.Options.KubeletDirectory, "--csi-run-directory", Node.Options.RunDirectory,
                "--csi-device-reuse-delay", DeviceReuseDelay, "--csi-cgroup-directory", Node.Cgroups, .. AgentArguments,
            ]);
        @operator = Cluster.StartOperator(["--csi", .. OperatorArguments]);
    }

    public async ValueTask DisposeAsync()
    {
        await (@operator?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (cluster?.DisposeAsync() ?? ValueTask.CompletedTask);
        await Node.DisposeAsync();
        await api.DisposeAsync();
    }

    /// <summary>Creates a volume, and a pod on node "a" that uses its claim.</summary>
    /// <param name="primary">The node of the primary.</param>
    internal async Task<Claim> CreateAsync(
        string kind, string primary = "a", long? mebibytes = null, string source = "", string pool = "default")
    {
        string name = Claim.NewName();
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{name}}, namespace: {{Namespace}}, annotations: {colo.dev/claim: {{Namespace}}/{{name}} } }
            spec:
              size: {{mebibytes ?? (kind == "xfs" ? 304 : 64)}}Mi
              storagePool: {{pool}}
              mode: HighAvailability
              placement: {primaryNode: {{Cluster.Node(primary)}} }
              failover: {policy: Manual}
              source: { {{source}} }
            ---
            apiVersion: v1
            kind: Pod
            metadata: {name: {{name}}, namespace: {{Namespace}} }
            spec:
              nodeName: {{Cluster.Node("a")}}
              serviceAccountName: colo-agent
              automountServiceAccountToken: false
              containers: [{name: app, image: none}]
              volumes: [{name: data, persistentVolumeClaim: {claimName: {{name}} } }]
            """,
            "--validate=false");
        await Cluster.PhaseAsync(name, "Protected");
        return new(Node, name, kind);
    }

    /// <summary>Restarts the operator with this setting of csi.freePodsOfLostNodes.</summary>
    internal async Task SetFreePodsAsync(bool isOn)
    {
        if (isOn != freesPods)
        {
            freesPods = isOn;
            await Cluster.InstallAsync(["lost-nodes.yaml"]);
            await @operator!.DisposeAsync();
            @operator = Cluster.StartOperator(["--csi", $"--free-pods-of-lost-nodes={(isOn ? "true" : "false")}", .. OperatorArguments]);
        }
    }

    internal Task<string> RequestSizeAsync(Claim claim, long sizeBytes) => Cluster.Admin.OutputAsync(
        "patch", "rvol", claim.Name, "-n", Namespace, "--type=merge", "-p", $$"""{"spec": {"size": {{sizeBytes}} } }""");

    /// <summary>Waits until the former agent has ended, as the kubelet does.</summary>
    internal async Task RestartAgentAsync(bool kill = true)
    {
        if (kill)
        {
            await Agent.KillAsync().WaitAsync(Tool.DefaultTimeout);
        }
        else
        {
            (await Agent.TerminateAsync()).ShouldBe(0, Agent.Log);
        }

        await Agent.StartAsync();
    }
}
