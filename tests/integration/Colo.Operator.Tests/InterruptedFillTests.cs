using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Snapshots;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The restore waits for its snapshot, so a test decides in which state a node dies.</summary>
[Trait("Run", "rare")]
public sealed class InterruptedFillTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private ClusterSnapshots User => new(Cluster);

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public async Task A_restore_ends_on_the_other_nodes_if_one_of_its_nodes_dies(string dead)
    {
        await BeginAsync(replicas: 2);
        await Cluster.StatusIsAsync("copy", "secondaryState", "InSync");

        await Cluster[dead].KillAsync();

        await ShouldEndWithoutAsync(dead);
    }

    [Fact]
    public async Task A_restore_starts_again_if_its_primary_dies_while_the_secondary_is_behind()
    {
        await BeginAsync(replicas: 2);
        await Cluster.StatusIsAsync("copy", "secondaryState", "InSync");
        await Cluster["b"].KillAsync();
        await Cluster.StatusIsAsync("copy", "secondaryState", "Stale");

        await Cluster["a"].KillAsync();
        await Cluster["b"].StartAsync();

        await ShouldEndWithoutAsync("a");
    }

    [Fact]
    public async Task A_restore_starts_again_if_its_only_copy_dies()
    {
        await BeginAsync(replicas: 1);

        await Cluster["a"].KillAsync();

        await ShouldEndWithoutAsync("a");
    }

    private async Task BeginAsync(int replicas)
    {
        await HostOperatorAsync();
        await Cluster.CreateVolumeAsync("copy", $"{WithPrimaryOn("a")}, replicas: {replicas}, source: {{snapshot: s}}");
        await Cluster.StatusIsAsync("copy", "initialized", "true");
        await ProtectedVolumeAsync();
        await User.GuestAsync("v", "write -P 7 0 4M");
        await User.TakeAsync("taken", "v");
        await HostNodesAsync("c");
    }

    private async Task ShouldEndWithoutAsync(string dead)
    {
        await User.PatchVolumeAsync("copy", "{'spec': {'source': {'snapshot': 'taken'}}}");
        await User.FilledAsync("copy");
        await User.GuestAsync("copy", "read -P 7 0 4M", "write -P 8 0 1M");

        string uid = $"{(await Cluster.VolumeAsync("copy"))["metadata"]!["uid"]}";
        await Cluster[dead].StartAsync();
        await Eventually.TrueAsync(() => !File.Exists(Cluster[dead].DiskPath(uid)), "the partial copy is removed");
        await User.GuestAsync("copy", "read -P 8 0 1M", "read -P 7 1M 3M");
    }
}
