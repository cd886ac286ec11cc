using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Agent.Tests.Cluster;

[Collection(typeof(SecondApiServer))]
public sealed class NodeLeaseTests(KubeApiServerFixture kube)
{
    [Fact]
    public async Task An_agent_renews_its_lease_and_publishes_its_addresses_in_it()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "a");
        JsonNode first = await LeaseAsync(pair, "a");
        ((string?)first["spec"]!["holderIdentity"]).ShouldBe("a");
        ((int?)first["spec"]!["leaseDurationSeconds"]).ShouldBe(3);
        ((string?)first["metadata"]!["labels"]!["app.kubernetes.io/component"]).ShouldBe("agent");
        Annotation(first, "grpc-address").ShouldBe("unix:" + pair.A.GrpcSocket);
        Annotation(first, "replication-address").ShouldBe(pair.A.ReplicationAddress);
        Annotation(first, "version").ShouldNotBeEmpty();
        await Eventually.TrueAsync(
            async () => (string?)(await LeaseAsync(pair, "a"))["spec"]!["renewTime"] != (string?)first["spec"]!["renewTime"],
            "renewed");
    }

    [Fact]
    public async Task A_restarted_agent_takes_over_its_lease_and_a_deleted_lease_is_recreated()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync());
        string before = Annotation(await LeaseAsync(pair, "a"), "agent-instance");
        await pair.A.KillAsync();
        pair.A.Host = Hosted.Agent;
        await pair.A.StartAsync();
        await Eventually.TrueAsync(
            async () => Annotation(await LeaseAsync(pair, "a"), "agent-instance") != before, "its new life holds the lease");
        ((int?)(await LeaseAsync(pair, "a"))["spec"]!["leaseTransitions"]).ShouldBe(1);

        await pair.Server.Admin.OutputAsync("delete", "lease", "-n", pair.Namespace, "colo-agent-a");
        await LeaseAsync(pair, "a");
        pair.A.Log.ShouldNotContain("another agent");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_second_agent_with_the_same_node_name_exits_with_the_reason_and_the_first_continues()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: "a");
        string first = Annotation(await LeaseAsync(pair, "a"), "agent-instance");
        using TempDirectory otherDisks = new(onTmpfs: true);
        await using AgentUnderTest second = await pair.StartAgentAsync("a", otherDisks);
        (await second.WaitForExitAsync()).ShouldBe(1);
        second.Log.ShouldContain("another agent with the node name a runs at unix:" + pair.A.GrpcSocket);
        Annotation(await LeaseAsync(pair, "a"), "agent-instance").ShouldBe(first);
        (await pair.A.Client.StatusAsync(new Contracts.StatusRequest())).Node.Node.ShouldBe("a");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_clone_of_the_primarys_node_exits_without_touching_the_record()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: ["a", "b"]);
        string uid = await pair.CreateAsync("cloned");
        Contracts.VolumeRecord? before = await pair.Record("cloned", uid).ReadAsync(CancellationToken.None);
        using TempDirectory root = new(onTmpfs: true);
        Directory.CreateDirectory(root.File("a"));
        (await Tool.RunAsync("cp", "-a", pair.A.PoolDirectory, root.File("a"))).EnsureSuccess();
        // A clone of the block device would keep the disk's inode, and need no consent.
        await File.WriteAllTextAsync(root.File($"a/pool/{uid}/accept-disk"), uid);

        await using AgentUnderTest clone = await pair.StartAgentAsync("a", root);

        (await clone.WaitForExitAsync()).ShouldBe(1);
        clone.Log.ShouldContain("opened as Primary");
        (await pair.Record("cloned", uid).ReadAsync(CancellationToken.None)).ShouldBe(before);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_on_new_disks_takes_the_lease_after_the_former_agent_stops_renewing_it()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync());
        string before = Annotation(await LeaseAsync(pair, "a"), "agent-instance");
        await pair.A.KillAsync();
        using TempDirectory otherDisks = new(onTmpfs: true);
        await using AgentUnderTest replaced = await pair.StartAgentAsync("a", otherDisks);
        await Eventually.TrueAsync(
            async () => Annotation(await LeaseAsync(pair, "a"), "agent-instance") != before, "the new agent holds the lease");
        Annotation(await LeaseAsync(pair, "a"), "grpc-address").ShouldBe("unix:" + replaced.GrpcSocket);
    }

    [Fact]
    public async Task An_agent_keeps_the_replica_of_a_volume_that_its_own_api_server_does_not_delete()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync(), hosted: ["a", "b"]);
        string uid = await pair.CreateAsync("wanted");
        Contracts.DeleteRequest request = new() { Volume = AgentPair.Ref(uid, 1), VolumeDeleted = true };

        (await Should.ThrowAsync<Grpc.Core.RpcException>(async () => await pair.A.Client.DeleteAsync(request))).Message
            .ShouldContain("is not being deleted");

        File.Exists(pair.A.DiskPath(uid)).ShouldBeTrue();
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(1, true)]
    [InlineData(0, false)]
    public async Task An_agent_exits_if_another_one_has_taken_its_lease_but_not_if_an_old_lease_is_restored(int transitions, bool exits)
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync());
        string own = Annotation(await LeaseAsync(pair, "a"), "agent-instance");

        await pair.Server.Admin.OutputAsync(
            "patch", "lease", "-n", pair.Namespace, "colo-agent-a", "--type=merge", "-p",
            $$"""{"metadata": {"annotations": {"colo.dev/agent-instance": "other"} }, "spec": {"leaseTransitions": {{transitions}} } }""");

        if (exits)
        {
            (await pair.A.WaitForExitAsync()).ShouldBe(1);
            return;
        }

        await Eventually.TrueAsync(async () => Annotation(await LeaseAsync(pair, "a"), "agent-instance") == own, "it has the lease again");
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_exits_if_another_one_renews_its_lease_whatever_its_count_is()
    {
        await using ClusterPair pair = await ClusterPair.StartOnlyAAsync(kube.Server, await kube.NewNamespaceAsync());
        await LeaseAsync(pair, "a");
        int renewals = 0;

        await Eventually.TrueAsync(
            async () =>
            {
                await pair.Server.Admin.OutputAsync(
                    "patch", "lease", "-n", pair.Namespace, "colo-agent-a", "--type=merge", "-p",
                    $$"""
                    {"metadata": {"annotations": {"colo.dev/agent-instance": "other", "renewal": "{{++renewals}}"} },
                      "spec": {"leaseTransitions": 0} }
                    """);
                return pair.A.HasExited;
            },
            "the former holder exits");
    }

    [Fact]
    public async Task An_invalid_kubeconfig_stops_the_agent_with_a_message()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await File.WriteAllTextAsync(directory.File("kubeconfig"), "kind: Nothing");
        ToolResult result = await Tool.RunAsync(
            AgentCommandLine.Program,
            "--node-name", "a", "--pool", $"p={directory.File("p")}", "--kubeconfig", directory.File("kubeconfig"));
        result.ExitCode.ShouldBe(1);
        result.Error.ShouldStartWith("colo-agent: --kubernetes, --kubeconfig: ");
    }

    /// <summary>Waits until the Lease exists.</summary>
    private static async Task<JsonNode> LeaseAsync(ClusterPair pair, string node)
    {
        JsonNode? lease = null;
        await Eventually.TrueAsync(
            async () =>
            {
                KubeAnswer found = await pair.Server.SendAsync(
                    HttpMethod.Get, $"/apis/coordination.k8s.io/v1/namespaces/{pair.Namespace}/leases/colo-agent-{node}");
                lease = found.IsSuccess ? found.Body : null;
                return lease is not null;
            },
            $"the lease of {node}");
        return lease!;
    }

    private static string Annotation(JsonNode lease, string name) => (string)lease["metadata"]!["annotations"]!["colo.dev/" + name]!;
}
