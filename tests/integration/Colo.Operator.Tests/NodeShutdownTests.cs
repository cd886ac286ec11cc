using Colo.Nbd.Client;
using Colo.Operator.Tests.Kit;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The secondary's agent is stopped in order, while nothing reads or writes the volume.</summary>
public sealed class NodeShutdownTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task The_copy_stays_in_sync_until_a_guest_connects()
    {
        string secondary = await StartAsync();
        await Cluster.Agents[secondary].TerminateAsync();
        await Cluster.StatusIsAsync("v", "message", $"{secondary} was stopped. Its copy stays in sync until the volume is used");

        await using NbdClientDevice guest = await ConnectAsync();

        await Cluster.StatusIsAsync("v", "secondaryState", "Stale");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_copy_is_stale_at_once_if_a_guest_is_connected()
    {
        string secondary = await StartAsync();
        await using NbdClientDevice guest = await ConnectAsync();

        await Cluster.Agents[secondary].TerminateAsync();

        await Cluster.StatusIsAsync("v", "secondaryState", "Stale");
    }

    private async Task<string> StartAsync()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        return (await ProtectedVolumeAsync()).Secondary;
    }

    private async Task<NbdClientDevice> ConnectAsync() => await NbdClient.ConnectAsync((await Cluster.StatusAsync("v", "endpoint.uri"))!);
}
