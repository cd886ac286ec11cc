using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Snapshots;

[Trait("Run", "rare")]
public sealed class MissingCrdTests
{
    [Fact]
    public async Task Volumes_work_without_the_CRD_and_snapshots_start_with_it()
    {
        // The other tests need the CRD on their API server.
        await using KubeApiServer server = await KubeApiServer.StartAsync();
        await using ColoCluster cluster = await ColoCluster.StartAsync(server, "default");
        string crd = Path.Combine(Built.Repository, "crds", "colo.dev_replicatedvolumesnapshots.yaml");
        await server.Admin.OutputAsync("delete", "-f", crd);
        await cluster.HostNodeAsync(Hosted.Agent, "a");
        await cluster.HostNodeAsync(Hosted.Agent, "b");
        await using MortalOperator running = await MortalOperator.HostAsync(cluster, log: null);
        ClusterSnapshots user = new(cluster);
        foreach (string volume in (string[])["v", "w"])
        {
            await cluster.CreateVolumeAsync(volume);
            await cluster.PhaseAsync(volume, "Protected");
        }

        await user.DeleteVolumeAsync("w");
        await Eventually.TrueAsync(async () => !await cluster.ExistsAsync("w"), "the volume is gone");

        await server.Admin.OutputAsync("apply", "-f", crd);
        await server.Admin.OutputAsync("wait", "--for=condition=Established", "-f", crd);
        await user.TakeAsync("s", "v");
    }
}
