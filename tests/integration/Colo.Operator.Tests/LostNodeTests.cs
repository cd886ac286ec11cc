using System.Collections.Concurrent;
using System.Net;
using System.Text.Json.Nodes;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class LostNodeTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private const string Leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    private const string MergePatch = "application/merge-patch+json";
    private const string Taint = "colo.dev/node-lost";

    private readonly ConcurrentQueue<string> deleted = new();
    private readonly ConcurrentQueue<string> log = new();

    protected override IReadOnlyList<string> Letters => [];

    public override async ValueTask InitializeAsync()
    {
        await base.InitializeAsync();
        await Cluster.InstallAsync(["lost-nodes.yaml"]);
    }

    [Fact]
    public async Task The_pods_of_a_dead_node_are_deleted_and_those_of_a_node_whose_agent_crashed_are_not()
    {
        // The volume waits for these two nodes, so it is placed on them however slowly they start.
        await Cluster.AddNodeAsync("a");
        await HostNodesAsync("b");
        (string dead, string crashed, string volume) = (Cluster.Node("a"), Cluster.Node("x"), $"pvc-{Cluster.Namespace}");
        await CreateKubeletLeaseAsync(dead, seconds: 4);
        await CreateKubeletLeaseAsync(crashed, seconds: 4);
        using CancellationTokenSource end = new();
        using CancellationTokenSource death = CancellationTokenSource.CreateLinkedTokenSource(end.Token);
        Task kubelets = Task.WhenAll(RenewAsync(dead, death.Token), RenewAsync(crashed, end.Token));
        try
        {
            await using MortalOperator leader = await MortalOperator.StartAsync(
                Cluster, steps: int.MaxValue, isStep: request => request.StartsWith("DELETE ", StringComparison.Ordinal), log: log.Enqueue,
                more: ["--csi=true", $"--csi-socket={Cluster.File("csi.sock")}", "--free-pods-of-lost-nodes=true"]);
            leader.Mortality.AfterStep = request => deleted.Enqueue(request.Split('/')[^1]);
            await Eventually.TrueAsync(async () => await CountAgentLeasesAsync() == 2, "both agents run");
            await Cluster.CreateVolumeAsync(volume, $"size: 16Mi, placement: {{primaryNode: {dead}, secondaryNode: {Cluster.Node("b")}}}");
            await Cluster.PhaseAsync(volume, "Protected");

            // Two silent agents must not be the majority.
            await Cluster.AddNodeAsync("x");
            await HostNodesAsync("y");
            await Eventually.TrueAsync(async () => await CountAgentLeasesAsync() == 4, "all agents run");
            await Cluster.CreateClaimAsync("data", volume);
            await Cluster.CreateClaimAsync("foreign", $"foreign-{Cluster.Namespace}", driver: "disks.example.com");
            await CreateUnattachedClaimsAsync();
            await Cluster.CreatePodAsync("db", dead, "data");
            await Cluster.CreatePodAsync("with-lun", dead, "data", "lun");
            await Cluster.CreatePodAsync("with-share", dead, "data", "share");
            await Cluster.CreatePodAsync("attached", dead, "data", "foreign");
            await Cluster.CreatePodAsync("unrelated", dead);
            await Cluster.CreatePodAsync("running", crashed, "data");
            await Cluster.CreatePodAsync("unmounting", dead, "data");
            await Cluster.CreatePodAsync("finished", dead, "data");
            await Cluster.Server.SendAsync(HttpMethod.Delete, Cluster.PodPath("unmounting"));
            foreach (string pod in (string[])["unmounting", "finished"])
            {
                await Cluster.Server.SendAsync(
                    HttpMethod.Patch, Cluster.PodPath(pod) + "/status", JsonNode.Parse("""{"status": {"phase": "Failed"}}"""), MergePatch);
            }

            KubeVirtObjects vms = new(Cluster, dead, Cluster.Namespace);
            await vms.LaunchAsync("returned", "data");
            await vms.LaunchAsync("returned", "foreign", suffix: "b", phase: "Succeeded");
            await vms.LaunchAsync("plugged", "data", hotplugged: "data");
            await vms.LaunchAsync("diskless", claim: null, hotplugged: "data");
            await vms.LaunchAsync("foreign-root", "foreign", hotplugged: "data");
            await vms.LaunchAsync("foreign-plug", "data", hotplugged: "foreign");
            await vms.LaunchAsync("unrelated", "foreign", phase: "Succeeded");

            await Cluster["x"].KillAsync();
            await Cluster["a"].KillAsync();
            await death.CancelAsync();

            await Cluster.EventAsync("db", "DeletedFromLostNode");
            await Cluster.EventAsync("unmounting", "DeletedFromLostNode");
            await Cluster.EventAsync("attached", "KeptOnLostNode");
            await Cluster.EventAsync("with-lun", "KeptOnLostNode");
            await Cluster.EventAsync("with-share", "DeletedFromLostNode");
            await Cluster.EventAsync("virt-launcher-foreign-root-a", "KeptOnLostNode");
            await Cluster.EventAsync("virt-launcher-foreign-plug-a", "KeptOnLostNode");
            await Cluster.EventAsync("virt-launcher-returned-a", "DeletedFromLostNode");
            (await ExistsAsync("db")).ShouldBeFalse();
            (await TaintsAsync(dead)).ShouldContain(Taint);
            (await Cluster.StatusAsync(volume, "currentPrimary")).ShouldBe(Cluster.Node("b"));

            Cluster["a"].Host = Hosted.Agent;
            await Cluster["a"].StartAsync();
            await Eventually.TrueAsync(async () => !(await TaintsAsync(dead)).Contains(Taint), "the taint is removed");
            (await Task.WhenAll(ExistsAsync("attached"), ExistsAsync("unrelated"), ExistsAsync("running"))).ShouldBe([true, true, true]);
            (await ExistsAsync("finished")).ShouldBeTrue();
            DeletedPodsOf("returned").ShouldBe(["virt-launcher-returned-b", "virt-launcher-returned-a"]);
            DeletedPodsOf("plugged").ShouldBe(["virt-launcher-plugged-a", "hp-volume-plugged"]);
            DeletedPodsOf("diskless").ShouldBe(["virt-launcher-diskless-a", "hp-volume-diskless"]);
            DeletedPodsOf("foreign").ShouldBeEmpty();
            DeletedPodsOf("unrelated").ShouldBeEmpty();
            (await TaintsAsync(crashed)).ShouldNotContain(Taint);
        }
        finally
        {
            Say(string.Join('\n', log));
            await end.CancelAsync();
            await kubelets;
        }
    }

    [Fact]
    public async Task The_operator_can_change_nothing_of_a_Node_but_its_own_taint()
    {
        string node = Cluster.Node("n");
        await Cluster.Server.CreateAsync("/api/v1/nodes", node);
        foreach (string patch in (string[])
        [
            """{"metadata": {"labels": {"a": "b"}}}""",
            """{"spec": {"unschedulable": true}}""",
            """{"spec": {"taints": [{"key": "colo.dev/node-lost", "effect": "NoExecute"}]}}""",
        ])
        {
            // The API server loads a new policy after a moment.
            await Eventually.TrueAsync(
                async () => (await Cluster.Server.SendAsync(
                    HttpMethod.Patch, $"/api/v1/nodes/{node}?dryRun=All", JsonNode.Parse(patch), MergePatch,
                    KubeUser.ServiceAccount(Cluster.Namespace, "colo-operator", null))).Body.ToJsonString()
                    .Contains("may only add or remove the taint", StringComparison.Ordinal),
                $"{patch} is refused");
        }

        await Cluster.Server.SendAsync(HttpMethod.Delete, $"/api/v1/nodes/{node}");
    }

    private string[] DeletedPodsOf(string vm) => [.. deleted.Where(pod => pod.Contains(vm, StringComparison.Ordinal))];

    /// <summary>Their driver needs no attaching, so Kubernetes would mount either on a second node.</summary>
    private async Task CreateUnattachedClaimsAsync()
    {
        string driver = $"{Cluster.Namespace}.example.com", share = $"share-{Cluster.Namespace}";
        await Cluster.CreateAsync(
            "/apis/storage.k8s.io/v1/csidrivers", $$"""{"metadata": {"name": "{{driver}}"}, "spec": {"attachRequired": false} }""");
        await Cluster.CreateClaimAsync("lun", $"lun-{Cluster.Namespace}", driver);
        await Cluster.CreateClaimAsync("share", share, driver);
        await Cluster.Server.SendAsync(
            HttpMethod.Patch, $"/api/v1/persistentvolumes/{share}", JsonNode.Parse("""{"spec": {"accessModes": ["ReadWriteMany"]}}"""),
            MergePatch);
    }

    private Task CreateKubeletLeaseAsync(string node, int seconds) =>
        Cluster.CreateAsync(Leases, $$"""{"metadata": {"name": "{{node}}"}, "spec": {"leaseDurationSeconds": {{seconds}} } }""");

    private async Task RenewAsync(string node, CancellationToken token)
    {
        for (int renewals = 1; !token.IsCancellationRequested; renewals++)
        {
            JsonObject patch = new() { ["spec"] = new JsonObject { ["leaseTransitions"] = renewals } };
            await Cluster.Server.SendAsync(HttpMethod.Patch, $"{Leases}/{node}", patch, MergePatch);
            await Task.Delay(TimeSpan.FromMilliseconds(500), token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task<int> CountAgentLeasesAsync() =>
        (await Cluster.Server.SendAsync(HttpMethod.Get, $"/apis/coordination.k8s.io/v1/namespaces/{Cluster.Namespace}/leases"))
            .Body["items"]!.AsArray().Count;

    private async Task<bool> ExistsAsync(string pod) =>
        (await Cluster.Server.SendAsync(HttpMethod.Get, Cluster.PodPath(pod))).Code != HttpStatusCode.NotFound;

    private async Task<string[]> TaintsAsync(string node) =>
    [
        .. ((await Cluster.Server.SendAsync(HttpMethod.Get, $"/api/v1/nodes/{node}")).Body["spec"]?["taints"]?.AsArray() ?? [])
            .Select(t => (string)t!["key"]!),
    ];
}
