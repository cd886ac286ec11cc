using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Options;
using Colo.Operator.Volumes;

namespace Colo.Operator.Tests;

/// <summary>With 16 workers, 4 may wait for one node, and 4 more for failovers to it. One namespace has three quarters of each.</summary>
public sealed class WorkerLimitTests : IDisposable
{
    private readonly WorkQueue queue = new(nameof(WorkerLimitTests), new WorkQueueOptions(), TimeProvider.System);
    private readonly WorkerLimit limit;

    public WorkerLimitTests() => limit = new(new OperatorOptions { Workers = 16 }, queue);

    public void Dispose() => queue.Dispose();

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

        using WorkerLimit.Slot slot = limit.Open(new("one", "volume"));
        slot.TryTake(Plan("node-a", VolumeState.SwitchingOver) with { Actions = [promote] }, 0).ShouldBeNull();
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
            using WorkerLimit.Slot slot = limit.Open(new("one", "volume"));
            slot.TryTake(Plan("node-a", VolumeState.SecondaryLost), 0).ShouldBeNull();
        }
    }

    [Fact]
    public async Task Each_free_slot_queues_the_volume_that_has_waited_longest()
    {
        WorkerLimit.Slot[] running = StartFailovers();
        Wait("third", since: 3);
        Wait("first", since: 1);
        Wait("second", since: 2);
        (await QueuedAsync()).ShouldBeEmpty();

        running[0].Dispose();
        (await QueuedAsync()).ShouldBe(["first"]);
        running[1].Dispose();
        (await QueuedAsync()).ShouldBe(["second"]);
    }

    [Fact]
    public async Task A_queued_volume_that_needs_no_slot_passes_it_on()
    {
        WorkerLimit.Slot[] running = StartFailovers();
        Wait("deleted", since: 1);
        Wait("next", since: 2);
        running[0].Dispose();
        (await QueuedAsync()).ShouldBe(["deleted"]);

        limit.Open(new("one", "deleted")).Dispose();

        (await QueuedAsync()).ShouldBe(["next"]);
        limit.Open(new("one", "next")).TryTake(Plan("node-a", VolumeState.TakingOver), 2).ShouldBeNull();
    }

    [Fact]
    public void A_failover_counts_while_it_waits_and_while_it_runs()
    {
        WorkerLimit.Slot[] running = StartFailovers();
        limit.HasFailover.ShouldBeTrue();
        Wait("last", since: 1);
        Array.ForEach(running, slot => slot.Dispose());
        limit.HasFailover.ShouldBeTrue();

        limit.Open(new("one", "last")).Dispose();

        limit.HasFailover.ShouldBeFalse();
    }

    [Fact]
    public async Task A_second_plan_replaces_the_slot_of_the_first()
    {
        WorkerLimit.Slot[] running = StartFailovers();
        Wait("next", since: 1);

        running[0].TryTake(Plan("node-a", VolumeState.TakingOver), 0).ShouldBeNull();
        (await QueuedAsync()).ShouldBeEmpty();
        running[0].TryTake(Plan("node-b", VolumeState.TakingOver), 0).ShouldBeNull();
        (await QueuedAsync()).ShouldBe(["next"]);
    }

    /// <summary>Takes all slots of one namespace for failovers to node-a.</summary>
    private WorkerLimit.Slot[] StartFailovers()
    {
        WorkerLimit.Slot[] slots = [.. Enumerable.Range(0, 3).Select(i => limit.Open(new("one", $"running-{i}")))];
        Array.ForEach(slots, slot => slot.TryTake(Plan("node-a", VolumeState.TakingOver), 0).ShouldBeNull());
        return slots;
    }

    private void Wait(string name, long since)
    {
        using WorkerLimit.Slot slot = limit.Open(new("one", name));
        slot.TryTake(Plan("node-a", VolumeState.TakingOver), since).ShouldNotBeNull();
    }

    /// <summary>Empties the queue.</summary>
    private async Task<string[]> QueuedAsync()
    {
        ObjectKey end = new("", "end");
        queue.Add(end);
        List<string> names = [];
        while (await queue.GetAsync(CancellationToken.None) is var key && key != end)
        {
            names.Add(key.Name);
            queue.Done(key);
        }

        queue.Done(end);
        return [.. names];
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
        limit.Open(new(of, "volume")).TryTake(Plan(node, state), 0);

    private static VolumePlan Plan(string node, VolumeState state) =>
        new(state, [new VolumeAction.HoldWrites(node, 1)], "", TimeSpan.Zero);
}
