using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Options;
using Colo.Operator.Volumes;

namespace Colo.Operator.Tests;

/// <summary>With 16 workers, 4 may wait for one node, and 4 more for failovers to it. One namespace has three quarters of each.</summary>
public sealed class WorkerLimitTests
{
    private readonly WorkerLimit limit = new(new OperatorOptions { Workers = 16 });

    [Fact]
    public void A_node_that_hangs_does_not_take_the_workers_of_other_volumes()
    {
        Fill("node-a", VolumeState.SecondaryLost, most: 4).ShouldBe("node-a");

        Take("node-b").ShouldBeNull();
        Take("node-b", VolumeState.TakingOver).ShouldBeNull();
    }

    [Fact]
    public void A_failover_does_not_wait_for_other_calls_to_the_same_node()
    {
        Fill("node-a", VolumeState.SwitchingOver, most: 4).ShouldBe("node-a");

        Take("node-a", VolumeState.TakingOver).ShouldBeNull();
    }

    [Fact]
    public void A_switchover_whose_primary_is_released_does_not_wait_for_those_that_are_beginning()
    {
        Fill("node-a", VolumeState.SwitchingOver, most: 4).ShouldBe("node-a");
        VolumeAction promote = new VolumeAction.Promote("node-a", 2, RecoveryPoint.LatestWrite);

        using WorkerLimit.Slot slot = limit.Open();
        slot.TryTake(Plan("node-a", VolumeState.SwitchingOver) with { Actions = [promote] }, "one").ShouldBeNull();
    }

    [Fact]
    public void A_failover_finds_a_worker_when_several_nodes_hang()
    {
        foreach (string node in new[] { "node-a", "node-b", "node-c" })
        {
            Fill(node, VolumeState.SecondaryLost, most: 4).ShouldNotBeNull();
        }

        Take("node-d").ShouldBe("other nodes");
        Take("node-d", VolumeState.TakingOver).ShouldBeNull();
    }

    [Theory]
    [InlineData(VolumeState.SwitchingOver)]
    [InlineData(VolumeState.TakingOver)]
    public void A_tenant_that_lengthens_its_calls_leaves_places_for_others(VolumeState state)
    {
        for (int i = 0; i < 3; i++)
        {
            Take("node-a", state, "slow").ShouldBeNull();
        }

        Take("node-a", state, "slow").ShouldNotBeNull();
        Take("node-a", state, "other").ShouldBeNull();
    }

    [Fact]
    public void A_finished_reconcile_frees_its_slot()
    {
        for (int i = 0; i < 20; i++)
        {
            using WorkerLimit.Slot slot = limit.Open();
            slot.TryTake(Plan("node-a", VolumeState.SecondaryLost), "one").ShouldBeNull();
        }
    }

    /// <summary>Takes each slot for a different namespace.</summary>
    /// <returns>The node or namespace whose limit is reached.</returns>
    private string? Fill(string node, VolumeState state, int most)
    {
        for (int i = 0; i < most; i++)
        {
            Take(node, state, $"{i}").ShouldBeNull();
        }

        return Take(node, state, "last");
    }

    private string? Take(string node, VolumeState state = VolumeState.SecondaryLost, string of = "one") =>
        limit.Open().TryTake(Plan(node, state), of);

    private static VolumePlan Plan(string node, VolumeState state) =>
        new(state, [new VolumeAction.HoldWrites(node, 1)], "", TimeSpan.Zero);
}
