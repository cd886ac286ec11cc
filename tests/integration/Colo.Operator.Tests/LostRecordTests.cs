using System.Globalization;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The record of a volume is part of its status. Any tool with the right to write a status can remove it.</summary>
public sealed class LostRecordTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact]
    public async Task A_status_that_is_removed_or_made_invalid_while_the_guest_writes_costs_neither_a_copy_nor_a_write()
    {
        // The two spare nodes could hold a new, empty pair of replicas.
        await HostNodesAsync("a", "b", "x", "y");
        await HostOperatorAsync();
        (string primary, string secondary) = await ProtectedVolumeAsync();
        string? id = await Cluster.StatusAsync("v", "recordId");
        long revision = await RevisionAsync();
        string uid = (string)(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]!;
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(100, "a guest writes");

        await Cluster.Admin.OutputAsync(
            "patch", "replicatedvolume", "-n", Cluster.Namespace, "v", "--subresource=status", "--type=merge", "-p", """{"status":null}""");
        await guest.WaitForWritesAsync(100, "the guest goes on");
        await Cluster.StatusIsAsync("v", "recordId", id.ShouldNotBeNull());
        await Cluster.PhaseAsync("v", "Protected");
        await Cluster.Admin.OutputAsync(
            "patch", "replicatedvolume", "-n", Cluster.Namespace, "v", "--subresource=status", "--type=merge", "-p",
            $$$"""{"status":{"currentPrimary":"{{{secondary}}}"}}""");
        await Cluster.StatusIsAsync("v", "currentPrimary", primary);
        await Cluster.PhaseAsync("v", "Protected");
        await guest.WaitForWritesAsync(100, "the guest still goes on");

        (await PairAsync()).ShouldBe((primary, secondary));
        (await RevisionAsync()).ShouldBeGreaterThan(revision);
        (await Cluster.StatusAsync("v", "term")).ShouldBe("1");
        foreach (AgentUnderTest agent in Cluster.Agents.Values)
        {
            Directory.Exists(Path.Combine(agent.PoolDirectory, uid)).ShouldBe(agent.Node == primary || agent.Node == secondary, agent.Node);
        }

        await guest.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_volume_that_was_Pending_before_the_operator_started_waits_for_an_agent_that_may_hold_its_data()
    {
        await HostNodesAsync("a", "b");
        AgentUnderTest away = await Cluster.AddNodeAsync("x");
        await away.LoggedAsync("is held and renewed");
        await away.KillAsync();
        await Cluster.CreateVolumeAsync("v");
        await Cluster.Admin.OutputAsync(
            "patch", "replicatedvolume", "-n", Cluster.Namespace, "v", "--subresource=status", "--type=merge", "-p",
            """{"status":{"phase":"Pending"}}""");

        await HostOperatorAsync();

        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("v", "message"))?.Contains($"{away.Node} does not answer. If", StringComparison.Ordinal)
                == true,
            "the status names the node");
        away.Launch();
        await Cluster.PhaseAsync("v", "Protected");
    }

    private async Task<long> RevisionAsync() =>
        long.Parse((await Cluster.StatusAsync("v", "recordRevision")).ShouldNotBeNull(), CultureInfo.InvariantCulture);
}
