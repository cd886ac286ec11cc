using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class SingleCopyTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private string uid = "";

    protected override IReadOnlyList<string> Letters => [];

    private string Volumes => $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/replicatedvolumes";

    [Fact]
    public async Task A_guest_loses_no_write_while_its_volume_gets_a_second_copy_drops_it_and_moves()
    {
        await HostNodesAsync("a");
        await CreateAsync();
        await HostNodesAsync("b");
        (await Cluster.ConditionAsync("v", "Protected", "reason")).ShouldBe("SingleCopy");
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(10);

        await PatchAsync("""{"spec": {"replicas": 2}}""");
        await Cluster.PhaseAsync("v", "Protected");
        await guest.WaitForWritesAsync(10);
        await PatchAsync("""{"spec": {"replicas": 1}}""");
        await OnlyOnAsync("a");
        await guest.WaitForWritesAsync(10);
        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), "colo.dev/excluded=true");
        await OnlyOnAsync("b");

        await guest.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_single_copy_keeps_its_data_through_moves_a_growth_a_crash_a_restore_and_a_clone()
    {
        AgentUnderTest agent = await Cluster.AddNodeAsync("a");
        MortalOperator running = await CreateAsync();
        await HostNodesAsync("b");
        await GuestAsync("v", "write -f -P 7 0 1M");
        await Cluster.Admin.OutputAsync("label", "node", agent.Node, "colo.dev/excluded=true");
        await OnlyOnAsync("b");
        await HostNodesAsync("c");
        await Cluster.Admin.OutputAsync("label", "node", agent.Node, "colo.dev/excluded-");
        await PatchAsync($$"""{"spec": {"size": "32Mi", "placement": {"primaryNode": "{{Cluster.Node("c")}}"} } }""");
        await OnlyOnAsync("c");
        JsonNode backup = await Cluster.VolumeAsync("v");
        await Cluster.AnnotateAsync("v", $"colo.dev/switchover={agent.Node}");
        await OnlyOnAsync("a");
        (await Cluster.EventsAsync("v")).ShouldNotContain(e => e.StartsWith("Protected", StringComparison.Ordinal));

        backup["metadata"]!["resourceVersion"] = null;
        await running.DisposeAsync();
        await agent.KillAsync();
        await PatchAsync("""{"metadata": {"finalizers": null}}""");
        (await Cluster.Server.SendAsync(HttpMethod.Delete, $"{Volumes}/v")).IsSuccess.ShouldBeTrue();
        (await Cluster.Server.SendAsync(HttpMethod.Post, Volumes, backup)).IsSuccess.ShouldBeTrue();
        await agent.StartAsync();
        await HostOperatorAsync();
        await OnlyOnAsync("a");
        (await Cluster.StatusAsync("v", "size")).ShouldBe("32Mi");

        await Cluster.CreateVolumeAsync("clone", "size: 32Mi, replicas: 1, source: {volume: v}");
        await Cluster.PhaseAsync("clone", "SingleCopy");
        await GuestAsync("clone", "read -P 7 0 1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_manifest_that_is_applied_again_waits_for_a_node_that_also_holds_other_volumes()
    {
        AgentUnderTest agent = await Cluster.AddNodeAsync("a");
        MortalOperator running = await CreateAsync();
        await HostNodesAsync("b");
        await Cluster.CreateVolumeAsync("other");
        await Cluster.PhaseAsync("other", "Protected");
        await running.DisposeAsync();
        await agent.KillAsync();
        await PatchAsync("""{"metadata": {"finalizers": null}}""");
        (await Cluster.Server.SendAsync(HttpMethod.Delete, $"{Volumes}/v")).IsSuccess.ShouldBeTrue();

        await Cluster.CreateVolumeAsync("v", "size: 16Mi, replicas: 1");
        await HostOperatorAsync();

        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("v", "message"))?.Contains($"{agent.Node} cannot be read") == true, "the volume waits");
        (await Cluster.StatusAsync("v", "currentPrimary")).ShouldBeNullOrEmpty();
    }

    private async Task<MortalOperator> CreateAsync()
    {
        MortalOperator running = await HostOperatorAsync();
        await Cluster.CreateVolumeAsync("v", $"replicas: 1, {WithPrimaryOn("a")}");
        uid = (await Cluster.VolumeAsync("v"))["metadata"]!["uid"]!.ToString();
        await OnlyOnAsync("a");
        return running;
    }

    private async Task OnlyOnAsync(string letter)
    {
        await Cluster.StatusIsAsync("v", "currentPrimary", Cluster.Node(letter));
        await Cluster.PhaseAsync("v", "SingleCopy");
        await Eventually.TrueAsync(
            () => Cluster.Agents.Values.All(agent => File.Exists(agent.DiskPath(uid)) == (agent == Cluster[letter])), "one disk is left");
        await Eventually.TrueAsync(
            async () => await Cluster[letter].StatusAsync(uid) is { SecondaryState: SecondaryState.None, HasBytesOutOfSync: false },
            "the copy tracks no writes");
    }

    private async Task PatchAsync(string json) =>
        (await Cluster.Server.SendAsync(HttpMethod.Patch, $"{Volumes}/v", JsonNode.Parse(json), "application/merge-patch+json"))
            .IsSuccess.ShouldBeTrue();

    private async Task GuestAsync(string name, string command) =>
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", command, (await Cluster.StatusAsync(name, "endpoint.uri"))!)).EnsureSuccess();
}
