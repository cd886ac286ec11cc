using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class GuestAddressTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task A_guest_at_the_address_of_the_status_keeps_its_connection_when_the_primarys_node_dies()
    {
        // The port of c stands for the Service. That node joins later, so it gets no replica.
        string address = $"127.0.0.1:{LoopbackPort.FindFree()}";
        await Cluster.AddNodeAsync("a", ServesGuestsAt($"127.0.0.1:{LoopbackPort.FindFree()}"));
        await Cluster.HostNodeAsync(Hosted.Agent, "b", ServesGuestsAt($"127.0.0.1:{LoopbackPort.FindFree()}"));
        await HostOperatorAsync("--guest-tcp=true", $"--guest-address=nbd://{address}");
        (string primary, string secondary) = await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await Cluster.HostNodeAsync(Hosted.Agent, "c", ServesGuestsAt(address));
        string uri = (await Cluster.StatusAsync("v", "endpoint.tcp")).ShouldNotBeNull();
        await Eventually.TrueAsync(async () => (await Tool.RunAsync("nbdinfo", "--size", uri)).ExitCode == 0, "c serves the disk");
        await using GuestWriter guest = GuestWriter.Start(uri, new() { Reconnect = false, ThinkTime = TimeSpan.FromMilliseconds(20) });
        await guest.WaitForWritesAsync(10);

        await Cluster.Agents.Values.Single(agent => agent.Node == primary).KillAsync();
        await Cluster.StatusIsAsync("v", "currentPrimary", secondary);

        await guest.VerifyAsync();
        (await Cluster.StatusAsync("v", "endpoint.tcp")).ShouldBe(uri);
    }

    private static string[] ServesGuestsAt(string address) => ["--guest-listen", address, "--guest-nodes", "all"];
}
