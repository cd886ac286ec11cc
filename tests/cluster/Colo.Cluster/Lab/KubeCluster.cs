using System.Text.Json.Nodes;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Kube;

[assembly: AssemblyFixture(typeof(KubeCluster))]
[assembly: Xunit.v3.Parallelization(Mode = Xunit.Sdk.ParallelMode.None)]

namespace Colo.Cluster.Lab;

/// <summary>
/// The cluster that eng/e2e.sh created: three nodes, three agents and two operators. Scenarios run one at a time. Each calls
/// <see cref="HealthyAsync"/> first and repairs what it broke.
/// </summary>
public sealed class KubeCluster : IDisposable
{
    private static readonly TimeSpan RolloutTimeout = ClusterSettings.Patience * TimeSpan.FromMinutes(4);

    private readonly TempDirectory cache = new();
    private readonly Kubectl kubectl;

    public KubeCluster() => kubectl = new Kubectl(ClusterSettings.Kubeconfig, cache.Path);

    internal Kubectl Kubectl => kubectl;

    internal IReadOnlyList<Node> Nodes { get; } = [new("node1"), new("node2"), new("node3")];

    internal Node NodeOf(string name) => Nodes.Single(node => node.Name == name);

    /// <summary>Returns when all nodes, agents and operators are Ready and one operator leads.</summary>
    internal async Task HealthyAsync()
    {
        foreach (Node node in Nodes)
        {
            if (!node.IsRunning)
            {
                await node.BootAsync();
            }

            await node.HealAsync();
        }

        // A node that was dead only briefly still counts as Ready.
        await Task.WhenAll(Nodes.Select(node => node.WaitForApiServerAsync()));
        await Poll.UntilAsync("all nodes Ready", UnreadyNodesAsync);
        await Poll.UntilAsync("all agents and operators Ready", UnreadyPodsAsync);
        await SpreadOperatorsAsync();
        await Poll.UntilAsync("an operator leads", async () => await LeaderAsync() is null ? "none" : null);
    }

    /// <summary>The node of the leading operator's pod; null while there is no leader that runs.</summary>
    internal async Task<Node?> LeaderAsync()
    {
        string? holder = null;
        foreach (JsonNode? lease in (await kubectl.JsonAsync("-n", ClusterSettings.Namespace, "get", "leases"))["items"]!.AsArray())
        {
            if ((string?)lease!["metadata"]!["name"] == "colo-operator")
            {
                holder = (string?)lease["spec"]?["holderIdentity"];
            }
        }

        return (await PodsAsync("operator")).FirstOrDefault(pod => holder?.Split('@')[0] == pod.Name && pod.IsReady) is { } leader
            ? NodeOf(leader.Node) : null;
    }

    /// <summary>Kills the node of the leading operator. In a stacked cluster, that node first gets etcd's leader too.</summary>
    internal async Task KillWithLeadersAsync(Node node)
    {
        await Poll.UntilAsync(
            "a standby runs on another node",
            async () => (await PodsAsync("operator")).Any(pod => pod.IsReady && pod.Node != node.Name) ? null : "none");
        await node.LeadEtcdAsync();
        (await LeaderAsync()).ShouldBe(node, "the leading operator has moved");
        await node.KillAsync();
    }

    /// <summary>Upgrades the release to the other one of the two image tags, and waits for the agents and keepers.</summary>
    internal async Task UpgradeAsync() => await SetValueAsync($"image.tag={await OtherTagAsync()}");

    internal async Task<string> OtherTagAsync()
    {
        string image = await kubectl.OutputAsync(
            "-n", ClusterSettings.Namespace, "get", ClusterSettings.AgentSet, "-o", "jsonpath={..containers[0].image}");
        return image.Contains(":e2e-next", StringComparison.Ordinal) ? "e2e" : "e2e-next";
    }

    internal async Task SetValueAsync(string assignment)
    {
        await RunAsync("helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reuse-values", "--set", assignment);
        await RolledOutAsync();
    }

    /// <summary>Also waits for the keepers, because the next scenario may kill an agent.</summary>
    internal async Task RolledOutAsync()
    {
        await RunAsync("kubectl", "rollout", "status", ClusterSettings.AgentSet, $"--timeout={200 * ClusterSettings.Patience}s");
        await Poll.UntilAsync("all keepers are up to date", async () =>
        {
            JsonNode sets = await kubectl.JsonAsync(
                "-n", ClusterSettings.Namespace, "get", "daemonsets", "-l", "app.kubernetes.io/component=keeper");
            return sets["items"]!.AsArray().Select(set => set!["status"]!).FirstOrDefault(status =>
                Math.Min((int?)status["updatedNumberScheduled"] ?? 0, (int)status["numberReady"]!) < (int)status["desiredNumberScheduled"]!)
                ?.ToJsonString();
        });
    }

    /// <summary>The orphans of an earlier scenario would hold up a drain or an evacuation. Their list lags by some seconds.</summary>
    internal Task DeleteOrphansAsync() => Poll.UntilAsync("no orphans are left", async () =>
    {
        // An upgrade may start from a chart without this CRD.
        if (string.IsNullOrWhiteSpace(await kubectl.OutputAsync("get", "crd", "colonodes.colo.dev", "--ignore-not-found", "-o", "name")))
        {
            return null;
        }

        string found = await kubectl.OutputAsync("get", "colonodes", "-A", "-o", "jsonpath={.items[*].status.orphans[*].uid}");
        string[] uids = found.Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
        return uids.Length == 0 ? null : (await TryColoctlAsync(["orphans", "delete", .. uids])).Error;
    });

    internal Task StopApiServerAsync() => ClusterSettings.ScriptAsync("control.sh", "stop", "kube-apiserver");

    internal Task StartApiServerAsync() => ClusterSettings.ScriptAsync("control.sh", "start", "kube-apiserver");

    /// <param name="component">agent, keeper or operator.</param>
    internal async Task<IReadOnlyList<Pod>> PodsAsync(string component)
    {
        // The pods that a graceful node shutdown has ended stay beside their replacements.
        JsonNode found = await kubectl.JsonAsync(
            "-n", ClusterSettings.Namespace, "get", "pods", "-l", $"app.kubernetes.io/component={component}",
            "--field-selector=status.phase!=Succeeded,status.phase!=Failed");
        return [.. found["items"]!.AsArray().Select(Pod.Parse!)];
    }

    public void Dispose() => cache.Dispose();

    /// <summary>Runs helm or kubectl in the release's namespace, and allows it several minutes.</summary>
    internal static async Task<string> RunAsync(string program, params string[] arguments) => (await Tool.RunAsync(
        await KubePrograms.PathOfAsync(program),
        ["--kubeconfig", ClusterSettings.Kubeconfig, "-n", ClusterSettings.Namespace, .. arguments],
        RolloutTimeout)).EnsureSuccess();

    internal static async Task<string> ColoctlAsync(params string[] arguments) => (await TryColoctlAsync(arguments)).EnsureSuccess();

    private static Task<ToolResult> TryColoctlAsync(string[] arguments) =>
        Tool.RunAsync(ClusterSettings.Plugin, [.. arguments, "--kubeconfig", ClusterSettings.Kubeconfig], Poll.StepTimeout);

    private async Task<string?> UnreadyNodesAsync()
    {
        JsonNode nodes = await kubectl.JsonAsync("get", "nodes");
        string[] ready = [.. nodes["items"]!.AsArray().Where(node => IsReady(node!)).Select(node => (string)node!["metadata"]!["name"]!)];
        return ready.Length == Nodes.Count ? null : $"only [{string.Join(' ', ready)}]";
    }

    private static bool IsReady(JsonNode node) => node["status"]!["conditions"]!.AsArray()
        .Any(condition => (string?)condition!["type"] == "Ready" && (string?)condition["status"] == "True");

    /// <summary>A drain of two nodes puts both operators on the third, where they stay.</summary>
    private async Task SpreadOperatorsAsync()
    {
        if (await PodsAsync("operator") is [var first, var second] && first.Node == second.Node)
        {
            await RunAsync("kubectl", "delete", "pod", second.Name);
            await Poll.UntilAsync("the other operator is Ready", UnreadyPodsAsync);
        }
    }

    private async Task<string?> UnreadyPodsAsync()
    {
        IReadOnlyList<Pod> agents = await PodsAsync("agent");
        IReadOnlyList<Pod> operators = await PodsAsync("operator");
        Pod[] unready = [.. agents.Concat(operators).Where(pod => !pod.IsReady)];
        return agents.Count == Nodes.Count && operators.Count >= 1 && unready.Length == 0
            ? null
            : $"{agents.Count} agents, {operators.Count} operators, unready: [{string.Join(' ', unready.Select(pod => pod.Name))}]";
    }
}

internal sealed record Pod(string Name, string Node, bool IsReady, DateTimeOffset Created)
{
    public static Pod Parse(JsonNode pod) => new(
        (string)pod["metadata"]!["name"]!,
        (string?)pod["spec"]!["nodeName"] ?? "",
        pod["metadata"]!["deletionTimestamp"] is null && (pod["status"]!["conditions"]?.AsArray() ?? [])
            .Any(condition => (string?)condition!["type"] == "Ready" && (string?)condition["status"] == "True"),
        DateTimeOffset.Parse((string)pod["metadata"]!["creationTimestamp"]!, System.Globalization.CultureInfo.InvariantCulture));
}
