using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>Clock skew and version skew.</summary>
public sealed class AdversityTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "faults")]
    public async Task Clocks_that_are_days_apart_neither_fail_a_volume_over_nor_keep_it_from_it()
    {
        await Cluster.AddNodeAsync("a", new SkewedClock("+2d"));
        await Cluster.AddNodeAsync("b", new SkewedClock("+5h"));
        await HostOperatorAsync();
        (string primary, string secondary) = await ProtectedVolumeAsync();
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(200, "a guest writes");
        (await RenewTimeAsync("a") - await RenewTimeAsync("b"))
            .ShouldBeGreaterThan(TimeSpan.FromDays(1), "the agents' clocks are that wrong");

        // Wait for a Lease renewal and a heartbeat, so that any reliance on a skewed clock would show.
        await Task.Delay(TimeSpan.FromSeconds(6));
        (await Cluster.StatusAsync("v", "term")).ShouldBe("1");
        (await PairAsync()).ShouldBe((primary, secondary));

        await Cluster.Agents[primary].KillAsync();
        await guest.WaitForWritesAsync(200, "the other node serves");
        (await PairAsync()).Primary.ShouldBe(secondary);
        Cluster.Agents[primary].Launch();
        await Cluster.PhaseAsync("v", "Protected");
        await guest.VerifyAsync();
    }

    [Fact]
    public async Task An_agent_of_the_previous_level_is_reported_on_its_volumes()
    {
        await using ConsumerNode outdated = await ConsumerNode.StartAsync(Cluster, "x");
        outdated.ApiLevel = Contracts.AgentApiLevel.Current - 1;
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        await ProtectedVolumeAsync();

        await Cluster.Admin.JsonAsync(
            "patch", "rvol", "v", "-n", Cluster.Namespace, "--type=json",
            "-p", $$"""[{"op": "add", "path": "/metadata/finalizers/-", "value": "colo.dev/node.{{outdated.Name}}"}]""");

        await Cluster.EventAsync("v", "AgentOutdated");
    }

    private async Task<DateTime> RenewTimeAsync(string letter) => (DateTime)(await Cluster.Admin.JsonAsync(
        "get", "lease", "-n", Cluster.Namespace, $"colo-agent-{Cluster.Node(letter)}"))["spec"]!["renewTime"]!;
}
