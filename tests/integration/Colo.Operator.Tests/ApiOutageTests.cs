using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The effect of an API server outage on guests.</summary>
[Collection(typeof(SpareApiServer))]
public sealed class ApiOutageTests(KubeApiServerFixture own) : ClusterTest(own)
{
    /// <summary>Long enough for a write that is not held to be answered many times.</summary>
    private static readonly TimeSpan Held = TimeSpan.FromSeconds(2);

    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "rare")]
    public async Task Without_an_API_server_writes_go_on_until_a_copy_is_lost_then_they_are_held_until_it_is_back()
    {
        await HostNodesAsync("a");
        await Cluster.AddNodeAsync("b");
        OperatorProcess op = StartOperator("--leader-elect=true", LeaderLease, "--identity=only");
        (_, string secondary) = await ProtectedVolumeAsync(WithPrimaryOn("a"));
        string uri = (await Cluster.StatusAsync("v", "endpoint.uri"))!;
        await using GuestWriter guest = GuestWriter.Start(uri, new() { ThinkTime = TimeSpan.FromMilliseconds(5) });
        await guest.WaitForWritesAsync(100, "a guest writes");

        await Cluster.Server.StopAsync();
        await Eventually.TrueAsync(() => op.Log.Contains("cannot renew it and pauses", StringComparison.Ordinal), "the leader pauses");
        (await op.GetAsync("/metrics")).ShouldNotContain("colo_volume_phase{");
        await guest.WaitForWritesAsync(500, "the guest writes without an API server");

        await Cluster.Agents[secondary].KillAsync();
        await Eventually.TrueAsync(async () => await StandsStillAsync(guest), "writes are held");
        await Cluster.Server.StartAgainAsync();
        await guest.WaitForWritesAsync(100, "writes go on once Stale is recorded");

        Cluster.Agents[secondary].Host = Hosted.Agent;
        Cluster.Agents[secondary].Launch();
        await Eventually.TrueAsync(
            async () =>
                await Cluster.StatusAsync("v", "secondaryState") == "InSync" && await Cluster.StatusAsync("v", "phase") == "Protected",
            "the replica is rebuilt");
        await guest.VerifyAsync();
        (await op.GetAsync("/metrics")).ShouldContain("colo_volume_phase{");
        op.HasLostLeadership.ShouldBeFalse();
    }

    private static async Task<bool> StandsStillAsync(GuestWriter guest)
    {
        long before = guest.Acknowledged;
        await Task.Delay(Held);
        return guest.Acknowledged == before;
    }
}
