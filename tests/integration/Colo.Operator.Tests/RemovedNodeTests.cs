using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class RemovedNodeTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task An_agent_whose_Node_was_deleted_gets_no_new_copy()
    {
        await HostNodesAsync("a", "b");
        await Cluster.Admin.RunAsync("delete", "--raw", $"/api/v1/nodes/{Cluster.Node("b")}");
        await HostOperatorAsync();

        await Cluster.CreateVolumeAsync("v");

        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("v", "message"))?.Contains("removed from the cluster", StringComparison.Ordinal) == true,
            "the status names the reason");
        (await Cluster.StatusAsync("v", "phase")).ShouldBe("Pending");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_deletion_continues_without_a_dead_node_and_reports_what_is_left_there()
    {
        await HostNodesAsync("a");
        await Cluster.AddNodeAsync("b");
        await HostOperatorAsync("--deletion-grace=4s");
        (_, string secondary) = await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await Cluster.Agents[secondary].KillAsync();
        await Cluster.Admin.OutputAsync("delete", "replicatedvolume", "-n", Cluster.Namespace, "v", "--timeout=60s");
        (await Cluster.ExistsAsync("v")).ShouldBeFalse();
        await Cluster.EventAsync("v", "ReplicaLeftBehind");
    }
}
