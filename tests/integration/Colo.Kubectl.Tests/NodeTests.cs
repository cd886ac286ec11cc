using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Win32.SafeHandles;

namespace Colo.KubectlTests;

/// <summary>nodes, evacuate and orphans, with real agents and a real operator that has the chart's rights.</summary>
[Collection(nameof(PersistentVolume))]
public sealed class NodeTests(ColoCluster kube) : IAsyncLifetime
{
    private Testing.Kube.ColoCluster cluster = null!;
    private OperatorProcess running = null!;

    private string A => cluster.Node("a");

    private string B => cluster.Node("b");

    private string ApiPath => $"/apis/colo.dev/v1alpha1/namespaces/{cluster.Namespace}";

    public async ValueTask InitializeAsync()
    {
        cluster = await Testing.Kube.ColoCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync(), "a", "b");
        running = cluster.StartOperator("--deletion-grace=2s");
    }

    public async ValueTask DisposeAsync()
    {
        if (running is not null)
        {
            TestContext.Current.TestOutputHelper?.WriteLine(running.Log);
            await running.DisposeAsync();
            await cluster.DisposeAsync();
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_evacuation_says_why_it_waits_and_ends_when_the_data_is_on_two_other_nodes()
    {
        string uid = await VolumeAsync("v");
        await ShowsAsync(text => text.Contains(A, StringComparison.Ordinal), "nodes");
        (await RunAsync("evacuate", "nowhere")).ExitCode.ShouldBe(2);
        await using GuestWriter guest = GuestWriter.Start(
            () => Task.FromResult<NbdEndpoint?>(NbdEndpoint.Parse(cluster["b"].GuestUri(uid))),
            new() { ThinkTime = TimeSpan.FromMilliseconds(100) });
        await guest.WaitForWritesAsync(5);
        await PatchAsync($"/api/v1/nodes/{B}", """{"spec": {"unschedulable": true}}""");
        (await RunAsync("evacuate", A, "--timeout=1s")).ExitCode.ShouldBe(3);

        await using RunningTool evacuate = new Coloctl(kube.Server.AdminKubeconfig, "default").Start([], "evacuate", A);
        await PrintsAsync(evacuate, $"kubectl uncordon {B}");
        await PatchAsync($"/api/v1/nodes/{B}", """{"spec": {"unschedulable": false}}""");
        await PrintsAsync(evacuate, "the secondary must move. The secondary cannot be replaced");
        await cluster.AddNodeAsync("c");
        await PrintsAsync(evacuate, "v: done");

        string progress = (await evacuate.WaitAsync()).EnsureSuccess();
        TestContext.Current.TestOutputHelper?.WriteLine(progress);
        progress.ShouldEndWith($"[1/1] {cluster.Namespace}/v: done\nNo volume needs the disks of {A}. It is safe to remove.\n");
        File.Exists(cluster["a"].DiskPath(uid)).ShouldBeFalse();
        (await cluster.StatusAsync("v", "secondaryState")).ShouldBe("InSync");
        await guest.VerifyAsync();
        (await RunAsync("nodes")).EnsureSuccess()
            .ShouldMatch($"{A} +Excluded +default .* 0 +0 +0 B +0\n{B} +Ready +default .*iB +1 +0 +0 B +0\n");
        (await RunAsync("evacuate", A, "--undo")).EnsureSuccess();
        (await kube.Server.SendAsync(HttpMethod.Get, $"/api/v1/nodes/{A}")).Body["metadata"]!["labels"]!["colo.dev/excluded"]
            .ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task What_is_forecast_for_a_dead_node_then_happens()
    {
        await cluster.CreateVolumeAsync("v", $"size: 16Mi, placement: {{primaryNode: {A}}}, failover: {{replaceAfter: 30s}}");
        await cluster.PhaseAsync("v", "Protected");
        await ForecastAsync($"{cluster.Namespace} +v +FailsOver +{B} +- +-\n");
        await cluster.AddNodeAsync("c");
        string c = cluster.Node("c");
        await ForecastAsync($"{cluster.Namespace} +v +FailsOver +{B} +{c} +-\n");
        (await RunAsync("nodes", "--if-dead")).EnsureSuccess().ShouldMatch($"{A} +0 +1( +0){{3}}\n{B} +1( +0){{4}}\n{c}( +0){{5}}\n");

        await cluster["a"].KillAsync();

        await Eventually.TrueAsync(async () => await cluster.StatusAsync("v", "currentSecondary") == c, "the copy is rebuilt");
        (await cluster.StatusAsync("v", "currentPrimary")).ShouldBe(B);
        (await RunAsync("nodes", B, "--if-dead")).EnsureSuccess().ShouldContain($"control plane survives. Already offline: {A}.");

        Task ForecastAsync(string pattern) =>
            Eventually.TrueAsync(async () => Regex.IsMatch((await RunAsync("nodes", A, "--if-dead")).Output, pattern), pattern);
    }

    [Fact]
    [Trait("Run", "rare")]
    public async Task Orphans_of_every_kind_are_listed_and_only_those_that_nothing_needs_are_deleted()
    {
        string[] uids = await Task.WhenAll(VolumeAsync("live"), VolumeAsync("lost"), VolumeAsync("broken"));
        (string live, string lost, string broken) = (uids[0], uids[1], uids[2]);
        await ShowsAsync(text => text.Contains(A, StringComparison.Ordinal), "nodes");
        await running.DisposeAsync();
        foreach (string name in (string[])["lost", "broken"])
        {
            await PatchAsync($"{ApiPath}/replicatedvolumes/{name}", """{"metadata": {"finalizers": null}}""");
            await kube.Server.SendAsync(HttpMethod.Delete, $"{ApiPath}/replicatedvolumes/{name}");
        }

        await cluster["b"].Client.ReleaseAsync(new() { Volume = new() { Uid = lost, Term = 9 } });
        await cluster["a"].Client.ReleaseAsync(new() { Volume = new() { Uid = broken, Term = 9 } });
        string aside = Directory.CreateDirectory(Path.Combine(cluster["a"].PoolDirectory, ".set-aside")).FullName;
        Directory.Move(Path.Combine(cluster["a"].PoolDirectory, broken), Path.Combine(aside, $"kept-20260101T000000000-{broken}"));
        await cluster["b"].KillAsync();
        await File.WriteAllTextAsync(Path.Combine(cluster["b"].PoolDirectory, broken, "replica.state"), "damaged");
        await cluster["b"].StartAsync();

        // This operator does not watch the live volume, and it finds a request that was made before it started.
        Task<string> outdated = RefusalAsync(lost);
        await Eventually.TrueAsync(async () => (await NodeAsync()).Request is not null, "the request is stored");
        running = cluster.StartOperator($"--watch-namespaces={await kube.NewNamespaceAsync()}");
        (await outdated).ShouldContain("former operator");
        string list = await ShowsAsync(text => text.Split('\n').Length == 7, "orphans");
        list.ShouldMatch($"{lost} +{A} +default +16.0 MiB +\\w+ +{cluster.Namespace}/lost");
        list.ShouldMatch($"{lost} +{B} +default +16.0 MiB +Released +{cluster.Namespace}/lost");
        list.ShouldMatch($"{broken} +{A} +default +16.0 MiB +SetAside +{cluster.Namespace}/broken");
        list.ShouldMatch($"{broken} +{B} +default +\\? +Faulted +\\?");
        list.ShouldNotContain(live);
        (await RunAsync("orphans", "-o", "yaml")).EnsureSuccess().ShouldContain("state: Released");

        (await RunAsync("orphans", "delete", lost, live)).ExitCode.ShouldBe(2);
        (await RefusalAsync(live)).ShouldBe($"it belongs to the volume {cluster.Namespace}/live");
        await using (await PersistentVolume.CreateAsync(kube.Server, "lost", "default", "data"))
        {
            ToolResult refused = await RunAsync("orphans", "delete", lost);
            refused.ExitCode.ShouldBe(1);
            refused.Error.ShouldContain("the PersistentVolume lost has lost its volume");
        }

        await cluster.CreateVolumeAsync("lost");
        (await RunAsync("orphans", "delete", lost)).Error.ShouldContain("has no record");
        await kube.Server.SendAsync(HttpMethod.Delete, $"{ApiPath}/replicatedvolumes/lost");
        cluster.Agents.Values.ShouldAllBe(agent => File.Exists(agent.DiskPath(lost)));

        (await RunAsync("orphans", "delete", lost, "--node", B)).EnsureSuccess().ShouldBe($"deleted {lost} on {B}\n");
        (await RunAsync("orphans", "delete", lost, broken)).EnsureSuccess();
        (await RunAsync("orphans", "-o", "json")).EnsureSuccess().ShouldBe("[]\n");
        foreach (AgentUnderTest agent in cluster.Agents.Values)
        {
            Directory.GetFiles(agent.PoolDirectory, "disk.raw", SearchOption.AllDirectories).ShouldBe([agent.DiskPath(live)]);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_node_with_orphans_is_not_called_safe_and_a_long_list_is_complete()
    {
        // These need two pages of the agent's list.
        foreach (int _ in Enumerable.Range(0, 800))
        {
            Directory.CreateDirectory(Path.Combine(cluster["a"].PoolDirectory, ".set-aside", $"kept-20260101T000000000-{Guid.NewGuid()}"));
        }

        await ShowsAsync(text => text.Contains(A, StringComparison.Ordinal), "nodes");
        ToolResult result = await RunAsync("evacuate", A);

        result.ExitCode.ShouldBe(1);
        result.Error.ShouldContain("its orphans would be lost");
        IReadOnlyList<Orphan> orphans = (await NodeAsync()).Status.Orphans;
        orphans.Count.ShouldBe(800);

        await running.KillAsync();
        (await RunAsync("orphans", "delete", orphans[0].Uid, "--timeout=3s")).Error.ShouldContain("The request is withdrawn");
        (await NodeAsync()).Request.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_removed_node_keeps_its_finalizer_and_Lease_until_the_volume_has_two_other_copies()
    {
        await VolumeAsync("v");
        string idle = (await cluster.AddNodeAsync("idle")).Node;
        await Eventually.TrueAsync(() => HasLeaseAsync(idle), "the third agent runs");
        foreach (string node in (string[])[B, idle])
        {
            await cluster.Agents[node].KillAsync();
            await kube.Server.SendAsync(HttpMethod.Delete, $"/api/v1/nodes/{node}");
        }

        // The idle node was removed later, so the grace period of both has ended.
        await Eventually.TrueAsync(async () => !await HasLeaseAsync(idle), "the Lease of the idle node is deleted");
        (await HasLeaseAsync(B)).ShouldBeTrue();
        (await FinalizersAsync()).ShouldContain($"colo.dev/node.{B}");

        string added = (await cluster.AddNodeAsync("c")).Node;
        await Eventually.TrueAsync(async () => !await HasLeaseAsync(B), "the Lease is deleted");
        (await FinalizersAsync()).ShouldBe(["colo.dev/operator", $"colo.dev/node.{A}", $"colo.dev/node.{added}"], ignoreOrder: true);
        await ShowsAsync(text => text.Length > 0 && !text.Contains(B, StringComparison.Ordinal), "nodes");
    }

    [Fact]
    public async Task A_repair_is_counted_for_its_pool_and_a_block_without_a_good_copy_is_named_until_it_is_written()
    {
        const int Block = 4096;
        string uid = await VolumeAsync("v");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(cluster["a"].GuestUri(uid));
        byte[] content = [.. Enumerable.Repeat((byte)7, 3 * Block)], read = new byte[Block];
        await Eventually.TrueAsync(
            async () => (await cluster.VolumeAsync("v"))["status"]!["replicas"]!.AsArray()
                .All(copy => (int?)copy!["checksums"]?["coveredPercent"] == 100),
            "both copies are covered");
        (await guest.WriteAsync(0, content, default)).ShouldBe(BlockStatus.Ok);

        Flip("a", Block);
        (await guest.ReadAsync(Block, read)).ShouldBe(BlockStatus.Ok);

        await ShowsAsync(text => Regex.IsMatch(text, $"{A} .* 1\n{B} .* 0\n"), "nodes");
        (await cluster["a"].ScrapeAsync()).ShouldContain($"colo_pool_repaired_blocks_total{{node=\"{A}\",pool=\"default\"}} 1\n");
        await cluster.EventAsync("v", "BlocksRepaired");
        await Eventually.TrueAsync(
            async () => (await cluster.Admin.OutputAsync("get", "events", "-A", "--field-selector", "reason=BlocksRepaired"))
                .Contains($"node/{A}", StringComparison.Ordinal),
            "the Node has an Event");

        Flip("a", 2 * Block);
        Flip("b", 2 * Block);

        // The agent holds the error back for 30 seconds, because a failover might cure it.
        await using RunningTool failing =
            RunningTool.Start("qemu-io", ["-r", "-f", "raw", "-c", "read 8k 4k", cluster["a"].GuestUri(uid)]);

        await cluster.EventAsync("v", "DataDamaged");
        Coloctl coloctl = new(kube.Server.AdminKubeconfig, cluster.Namespace);
        (await coloctl.RunAsync("status", "v")).EnsureSuccess().ShouldContain("4096 bytes at offset 8192");
        (await coloctl.RunAsync("status")).Error.ShouldContain("Warning for v: reads of damaged blocks fail");
        (await running.GetAsync("/metrics")).ShouldContain($"colo_volume_unreadable{{namespace=\"{cluster.Namespace}\",volume=\"v\"}} 1");

        (await guest.WriteAsync(0, content, default)).ShouldBe(BlockStatus.Ok);
        await Eventually.TrueAsync(async () => await cluster.ConditionAsync("v", "DataDamaged") == "False", "the damage is gone");

        void Flip(string node, long offsetBytes)
        {
            using SafeFileHandle disk = File.OpenHandle(cluster[node].DiskPath(uid), FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            RandomAccess.Write(disk, [6], offsetBytes);
        }
    }

    private async Task<string> VolumeAsync(string name)
    {
        await cluster.CreateVolumeAsync(name, $"size: 16Mi, placement: {{primaryNode: {A}}}");
        await cluster.PhaseAsync(name, "Protected");
        return (string)(await cluster.VolumeAsync(name))["metadata"]!["uid"]!;
    }

    private Task<ToolResult> RunAsync(params string[] arguments) =>
        new Coloctl(kube.Server.AdminKubeconfig, "default").RunAsync([.. arguments, "--operator-namespace", cluster.Namespace]);

    private async Task<string> ShowsAsync(Func<string, bool> condition, string command)
    {
        string text = "";
        await Eventually.TrueAsync(async () => condition(text = (await RunAsync(command)).Output), $"`{command}` shows the change");
        return text;
    }

    /// <summary>Touches the volume meanwhile, because the operator checks an idle one only every 30 seconds.</summary>
    private async Task PrintsAsync(RunningTool command, string text)
    {
        int polls = 0;
        await Eventually.TrueAsync(
            async () =>
            {
                if (++polls % 10 == 0)
                {
                    await PatchAsync($"{ApiPath}/replicatedvolumes/v", $$"""{"metadata": {"annotations": {"poll": "{{polls}}"} } }""");
                }

                return command.Output.Contains(text, StringComparison.Ordinal);
            },
            $"the command prints '{text}'");
    }

    /// <summary>Requests a deletion without the checks of coloctl.</summary>
    private async Task<string> RefusalAsync(string uid)
    {
        NodeRequest request = new(Guid.NewGuid().ToString(), (await NodeAsync()).Status.Leader, [uid]);
        await PatchAsync($"{ApiPath}/colonodes/{A}", VolumeDocument.ToJson(new { request }));
        await Eventually.TrueAsync(async () => (await NodeAsync()).Status.Answer?.Id == request.Id, "the operator answers");
        return (await NodeAsync()).Status.Answer!.Refusals.ShouldHaveSingleItem().Reason;
    }

    private async Task<ColoNode> NodeAsync() =>
        VolumeDocument.FromJson<ColoNode>((await kube.Server.SendAsync(HttpMethod.Get, $"{ApiPath}/colonodes/{A}")).Body.ToJsonString());

    private async Task<bool> HasLeaseAsync(string node) => (await kube.Server.SendAsync(
        HttpMethod.Get, $"/apis/coordination.k8s.io/v1/namespaces/{cluster.Namespace}/leases/colo-agent-{node}")).IsSuccess;

    private async Task<string[]> FinalizersAsync() =>
        [.. (await cluster.VolumeAsync("v"))["metadata"]!["finalizers"]!.AsArray().GetValues<string>()];

    private async Task PatchAsync(string path, string patch)
    {
        KubeAnswer answer = await kube.Server.SendAsync(HttpMethod.Patch, path, JsonNode.Parse(patch), "application/merge-patch+json");
        answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
    }
}
