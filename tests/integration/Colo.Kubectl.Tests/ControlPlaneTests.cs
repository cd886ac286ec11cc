using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using RealCluster = Colo.Testing.Kube.ColoCluster;

namespace Colo.KubectlTests;

/// <summary>Has real agents, and an operator with the chart's rights. No other test of the shared API server gives a Node a role.</summary>
public sealed class ControlPlaneTests(ColoCluster kube)
{
    private const string Survives = "ControlPlaneSurvives";
    private const string ApiServer = "node-role.kubernetes.io/control-plane";
    private const string Etcd = "node-role.kubernetes.io/etcd";

    [Fact]
    public async Task A_volume_names_the_nodes_that_the_control_plane_needs_and_stays_Protected()
    {
        await using RealCluster cluster = await RealCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync(), "a", "b");
        await using OperatorProcess running = cluster.StartOperator();
        Coloctl coloctl = new(kube.Server.AdminKubeconfig, cluster.Namespace);
        (string a, string b, string small) = (cluster.Node("a"), cluster.Node("b"), cluster.Node("small"));

        // Checkpoints shorten the period of the reconcile.
        await cluster.CreateVolumeAsync("v", "size: 16Mi, checkpoint: {interval: 500ms}");
        await cluster.PhaseAsync("v", "Protected");
        (await cluster.ConditionAsync("v", Survives)).ShouldBeNull();

        await LabelAsync(a, "true");
        await ReasonAsync("OnlyApiServer");
        (await coloctl.RunAsync("status", "v")).EnsureSuccess().ShouldMatch($"Warning: +the control plane stops if {a} fails");

        await LabelAsync(b, "true");
        await ReasonAsync("EtcdMajority");
        await cluster.PhaseAsync("v", "Protected");
        ToolResult list = await coloctl.RunAsync("status");
        TestContext.Current.TestOutputHelper!.WriteLine(list.Output + list.Error);
        list.Error.ShouldMatch($@"(?s)^Warning for v: .*{a}\s+or\s+{b}.*colo\s+doctor");
        list.Error.Split('\n').ShouldAllBe(line => line.Length <= 80);

        await kube.Server.CreateAsync("/api/v1/nodes", small, new JsonObject { [Etcd] = "true" });
        await ReasonAsync("NoCriticalNode");
        (await coloctl.RunAsync("status")).Error.ShouldBeEmpty();

        JsonObject silent = new() { ["type"] = "Ready", ["status"] = "Unknown", ["lastTransitionTime"] = "2020-01-01T00:00:00Z" };
        await PatchAsync($"{small}/status", new() { ["status"] = new JsonObject { ["conditions"] = new JsonArray(silent) } });
        await PatchAsync(small, new() { ["spec"] = JsonNode.Parse("""{"taints": [{"key": "unreachable", "effect": "NoSchedule"}]}""") });
        await ReasonAsync("EtcdMajority");

        await kube.Server.SendAsync(HttpMethod.Delete, $"/api/v1/nodes/{small}");
        await LabelAsync(a, null);
        await LabelAsync(b, null);
        await ReasonAsync("LayoutUnknown");

        Task ReasonAsync(string reason) =>
            Eventually.TrueAsync(async () => await cluster.ConditionAsync("v", Survives, "reason") == reason, reason);
    }

    private Task LabelAsync(string node, string? value) =>
        PatchAsync(node, new() { ["metadata"] = new JsonObject { ["labels"] = new JsonObject { [ApiServer] = value, [Etcd] = value } } });

    private async Task PatchAsync(string path, JsonObject patch)
    {
        KubeAnswer answer = await kube.Server.SendAsync(HttpMethod.Patch, $"/api/v1/nodes/{path}", patch, "application/merge-patch+json");
        answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
    }
}
