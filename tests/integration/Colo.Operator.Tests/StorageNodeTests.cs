using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class StorageNodeTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task Only_the_selected_nodes_get_copies_and_only_they_need_a_pool_and_a_replication_network()
    {
        await HostNodesAsync("a", "b", "c");
        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), "storage=true");
        await HostOperatorAsync("--storage-node-label=storage=true", "--replication-network=nosuch0");

        await Cluster.CreateVolumeAsync("v", WithPrimaryOn("c"));
        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("v", "message"))?.Contains($"{Cluster.Node("c")}: not a storage node") == true,
            "the volume names the cause");
        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("b"), "storage=true");
        await Cluster.PhaseAsync("v", "Protected");

        (string primary, string secondary) = await PairAsync();
        new[] { primary, secondary }.ShouldBe([Cluster.Node("a"), Cluster.Node("b")], ignoreOrder: true);
        await NodeAsync("a", status => $"{status["network"]?["fault"]}".Contains("no IPv4 address in its replication network nosuch0"));
        await NodeAsync("c", status => status["pools"]!.AsArray() is [] && status["network"] is { } network && network["fault"] is null);
        (await Cluster["c"].ScrapeAsync()).ShouldNotContain("colo_pool_healthy{");
        (await Cluster["a"].ScrapeAsync()).ShouldContain($"colo_replication_network_faulted{{node=\"{Cluster.Node("a")}\"}} 1");

        await Cluster.Admin.OutputAsync("annotate", "node", Cluster.Node("a"), "colo.dev/replication-network=none");
        await Eventually.TrueAsync(
            async () => !(await Cluster["a"].ScrapeAsync()).Contains("colo_replication_network_faulted{"), "the annotation ends the fault");
    }

    [Fact]
    public async Task Thin_pools_take_volumes_up_to_their_ratio_and_none_below_their_minimum()
    {
        await Task.WhenAll(
            Cluster.AddNodeAsync("a", "--pool-overcommit=default=3", "--pool-min-free=default=1Mi"),
            Cluster.AddNodeAsync("b", "--pool-overcommit=default=3", "--pool-min-free=default=1Mi"),
            Cluster.AddNodeAsync("c", "--pool-overcommit=default=9", "--pool-min-free=default=1Pi"));
        await HostOperatorAsync();
        long mebibytes = new DriveInfo(Cluster["a"].Root).TotalSize >> 20;

        await Cluster.CreateVolumeAsync("v", $"size: {2 * mebibytes}Mi");
        await Cluster.PhaseAsync("v", "Protected");
        await Cluster.CreateVolumeAsync("w", $"size: {2 * mebibytes}Mi");
        await Eventually.TrueAsync(
            async () => await Cluster.StatusAsync("w", "message") is { } message
                && message.Contains($"{Cluster.Node("b")}: less than") && message.Contains("below its minimum of free space"),
            "the second volume names both causes");
        await Cluster.Admin.OutputAsync("-n", Cluster.Namespace, "delete", "rvol", "w");
        await Cluster.CreateVolumeAsync("v", $"size: {3 * mebibytes}Mi");

        await Cluster.StatusIsAsync("v", "size", new ByteQuantity((3 * mebibytes) << 20).ToString());
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_node_outside_the_selector_still_reports_a_pool_that_held_copies_and_cannot_be_read()
    {
        await HostNodesAsync("b");
        AgentUnderTest agent = await Cluster.AddNodeAsync("a", "--state-directory", Cluster.File("state"));
        await HostOperatorAsync();
        await ProtectedVolumeAsync();
        await agent.TerminateAsync();
        Directory.Move(agent.PoolDirectory, agent.PoolDirectory + ".away");
        File.CreateSymbolicLink(agent.PoolDirectory, "/nonexistent/disk");
        await agent.StartAsync();
        await Eventually.TrueAsync(async () => await PoolsAsync() is [{ Healthy: false }], "the pool fails");

        await agent.Client.Setup.ConfigureAsync(new() { IsWithoutStorage = true });

        (await PoolsAsync()).ShouldHaveSingleItem().Healthy.ShouldBeFalse();

        async Task<IList<PoolStatus>> PoolsAsync() => (await agent.Client.StatusAsync(new())).Node.Pools;
    }

    [Fact]
    [Trait("Run", "rare")]
    public async Task Moves_that_overlap_share_the_free_space_of_a_thin_pool()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        string[] thin = ["--pool-overcommit=default=10", "--pool-min-free=default=20Mi"];
        await Task.WhenAll(Cluster.AddNodeAsync("a", thin), Cluster.AddNodeAsync("b", thin));
        await HostOperatorAsync();
        foreach (string name in (string[])["v", "w"])
        {
            // The slow copy keeps the first move from taking its space.
            await Cluster.CreateVolumeAsync(name, $"{WithPrimaryOn("a")}, resync: {{maxBytesPerSecond: 65536}}");
            await Cluster.PhaseAsync(name, "Protected");
            string uri = (await Cluster.StatusAsync(name, "endpoint.uri"))!;
            (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", "write -f -P 7 0 16M", uri)).EnsureSuccess();
        }

        await Eventually.TrueAsync(
            async () => (await Cluster["a"].Client.StatusAsync(new())).Volumes.All(copy => copy.DataBytes > 0), "the data is measured");
        AgentUnderTest small = await Cluster.AddNodeAsync("c", thin);
        await Eventually.TrueAsync(() => Directory.Exists(small.PoolDirectory), "the agent has created its pool");
        (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", "size=64M,mode=700", "colo-test", small.PoolDirectory)).EnsureSuccess();
        try
        {
            await NodeAsync("c", status => status["pools"]!.AsArray() is [{ } pool] && (long)pool["totalBytes"]! == 64 << 20);

            await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("b"), "colo.dev/excluded=true");

            await Eventually.TrueAsync(
                async () => await Task.WhenAll(Cluster.VolumeAsync("v"), Cluster.VolumeAsync("w")) is var both
                    && both.Count(volume => volume["status"]!["nextSecondary"] is not null) == 1
                    && both.Any(volume => $"{volume["status"]}".Contains("data would fill its storage pool")),
                "one copy moves, and the other one waits");
        }
        finally
        {
            await Tool.RunAsync("umount", "--lazy", small.PoolDirectory);
        }
    }

    private Task NodeAsync(string letter, Func<JsonNode, bool> holds) => Eventually.TrueAsync(
        async () => await Cluster.Admin.RunAsync("-n", Cluster.Namespace, "get", "colonode", Cluster.Node(letter), "-o", "json")
            is { ExitCode: 0 } found && holds(JsonNode.Parse(found.Output)!["status"]!),
        $"the ColoNode of {letter} has the expected status");
}
