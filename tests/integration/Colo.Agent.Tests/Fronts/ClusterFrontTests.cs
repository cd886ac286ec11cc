using Colo.Agent.Tests.Cluster;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Testing;
using Colo.Testing.Kube;
using Grpc.Core;

namespace Colo.Agent.Tests.Fronts;

[Collection(typeof(FirstApiServer))]
public sealed class ClusterFrontTests(KubeApiServerFixture kube)
{
    [Fact]
    public async Task A_front_finds_each_primary_by_its_Lease_and_fails_when_the_volume_is_created_again()
    {
        await using ClusterPair pair = await ClusterPair.StartAsync(kube.Server, await kube.NewNamespaceAsync());
        using TempDirectory directory = new(onTmpfs: true);
        await using AgentInProcess user = await AgentInProcess.StartAsync(
            new("x", directory.File("x")), "--kubeconfig", pair.AgentKubeconfig, "--kubernetes-namespace", pair.Namespace);
        string uid = await pair.CreateAsync("disk");

        using AsyncServerStreamingCall<WatchEvent> watch =
            user.Client.Watch(new WatchRequest(), deadline: DateTime.UtcNow + TimeSpan.FromMinutes(1));
        await using IVolumeFront front =
            user.Fronts.Open(new(pair.Namespace, "disk", uid, AgentPair.SizeBytes, ConsumerAccess.Exclusive, 0));
        await watch.ResponseStream.ReadAllAsync().FirstAsync(e => e.Node?.Fronts.Count > 0);
        await ChangeAsync(r => r with { Consumers = [new("x", r.Revision + 1, ConsumerAccess.Exclusive)] });
        (await front.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);

        await pair.A.KillAsync();
        await ChangeAsync(r => r.TakenOver("b", SecondaryState.Stale));
        await pair.B.Client.StopAsync(new StopRequest { Volume = AgentPair.Ref(uid, 2), Failover = true });
        await front.ShouldHoldAsync(0xaa);

        (await kube.Admin.RunAsync("delete", "replicatedvolume", "-n", pair.Namespace, "disk")).EnsureSuccess();
        await VolumeObjects.CreateAsync(kube.Admin, pair.Namespace, "disk");
        await pair.B.KillAsync();
        (await front.FillAsync(0xbb)).ShouldBe(BlockStatus.IoError);
        front.Obstacle.ShouldNotBeNull().ShouldContain("was deleted");

        Task ChangeAsync(Func<VolumeRecord, VolumeRecord> change) => Eventually.TrueAsync(
            async () => await pair.Record("disk", uid).ReadAsync(CancellationToken.None) is { } current
                && (await pair.Record("disk", uid).TryReplaceAsync(current, change(current), CancellationToken.None)).Done,
            "the record is changed");
    }
}
