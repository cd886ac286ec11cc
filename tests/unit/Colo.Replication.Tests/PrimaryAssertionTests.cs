using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>A failed assertion of the disk or the lineage stops the primary like one of its own, whichever task meets it.</summary>
public sealed class PrimaryAssertionTests
{
    private const int Block = 4096;
    private const byte Old = 0x11;
    private const string Rule = "planted rule";

    [Theory]
    [InlineData("write", false, false), InlineData("write", false, true), InlineData("write", true, false), InlineData("write", true, true)]
    [InlineData("zero", false, false), InlineData("zero", true, false), InlineData("flush", false, true), InlineData("flush", true, false)]
    [InlineData("read", false, false), InlineData("read", true, true)]
    public async Task An_assertion_of_the_disk_in_a_request_stops_the_primary(string call, bool isDegraded, bool isLate)
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await (isDegraded ? pair.Primary.DetachSecondaryAsync(One) : ValueTask.CompletedTask);
        TaskCompletionSource released = new();
        pair.PrimaryDisk.Gate = (_, _) => isLate ? released.Task : Task.CompletedTask;
        pair.PrimaryDisk.Fault = (_, _) => throw new InvariantException(Rule);
        VolumeRecord before = pair.Arbiter.Record;

        ValueTask<BlockStatus> request = call switch
        {
            "write" => pair.Primary.WriteAsync(0, new byte[Block]),
            "zero" => pair.Primary.WriteZeroesAsync(new(0, Block)),
            "flush" => pair.Primary.FlushAsync(),
            _ => pair.Primary.ReadAsync(0, new byte[Block]),
        };
        released.SetResult();

        (await request).ShouldBe(BlockStatus.Shutdown);
        await ShouldBeStoppedAsync(pair);
        pair.Arbiter.Record.ShouldBe(before);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task An_assertion_of_the_lineage_in_a_write_keeps_it_from_both_disks(bool isDegraded)
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await (isDegraded ? pair.Primary.DetachSecondaryAsync(One) : ValueTask.CompletedTask);
        pair.PrimaryLineage.OnChange = () => throw new InvariantException(Rule);

        (await pair.Primary.WriteAsync(0, new byte[Block])).ShouldBe(BlockStatus.Shutdown);

        await ShouldBeStoppedAsync(pair);
        await pair.SecondaryDisk.ShouldHoldAsync(0, Block, Old);
    }

    [Fact]
    public async Task An_assertion_of_the_lineage_in_an_attach_stops_the_primary()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await pair.Primary.DetachSecondaryAsync(One);
        pair.PrimaryLineage.OnChange = () => throw new InvariantException(Rule);

        await Should.ThrowAsync<ReplicationException>(() => pair.Primary.StartAsync(One, pair.NewLink(), AttachMode.Full).AsTask());

        await ShouldBeStoppedAsync(pair);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task An_assertion_before_Stale_leaves_the_secondary_in_sync(bool isOfDisk)
    {
        await using Pair pair = await RunningAsync(fill: Old);
        pair.PrimaryDisk.Fault = (_, _) => isOfDisk ? throw new InvariantException(Rule) : BlockStatus.Ok;
        pair.PrimaryLineage.OnChange = isOfDisk ? null : () => throw new InvariantException(Rule);

        pair.Link.Break("cut");

        await ShouldBeStoppedAsync(pair);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task An_assertion_in_one_worker_of_a_resync_stops_the_primary_while_the_others_wait()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await pair.Primary.DetachSecondaryAsync(One);
        await pair.Secondary.StartAsync(One, filling: true);
        pair.PrimaryDisk.Fault = (call, offset) => call == "read" && offset == 0 ? throw new InvariantException(Rule) : BlockStatus.Ok;
        pair.NewLink().Gate = (_, _) => new TaskCompletionSource().Task;

        await pair.Primary.AttachSecondaryAsync(One, pair.Link, AttachMode.Full);

        await ShouldBeStoppedAsync(pair);
        (await pair.Primary.ResyncCompletion).ShouldBeFalse();
    }

    [Fact]
    public async Task An_assertion_in_a_verify_stops_the_primary()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        pair.Link.Checksums = new ChecksumDevice(pair.SecondaryDisk);
        pair.PrimaryDisk.Fault = (_, _) => throw new InvariantException(Rule);

        await pair.Primary.StartVerifyAsync(One, "any", 0);

        await ShouldBeStoppedAsync(pair);
    }

    [Fact]
    public async Task A_write_whose_extent_has_left_the_log_is_not_acknowledged()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Link.ReturnGate = (_, _) => pair.A.Lineage.Activity.ClearAsync().AsTask();

        (await pair.A.Primary.WriteAsync(0, new byte[Block])).ShouldBe(BlockStatus.Shutdown);

        pair.A.Primary.Tasks.Crash.ShouldNotBeNull().Message.ShouldContain("the activity log has the extents");
    }

    [Fact]
    public void A_leaving_peer_is_not_bound_again_and_its_requests_fail_if_the_other_peer_is_lost_too()
    {
        (PeerList peers, PeerReplica next, OwnedTasks tasks) = AddFurther();
        peers.TryBind(next).ShouldBeTrue();
        PeerReplica kept = peers.TryLeave(next, _ => true).ShouldNotBeNull();

        (peers.TryBind(next), peers.TryLeave(kept, _ => true), next.Excused.Task.IsCompleted).ShouldBe((false, null, false));
        peers.CloseAll();
        peers.ExcuseLeaving(kept);

        (next.State, next.Excused.TrySetResult(true), tasks.Crash).ShouldBe((PeerState.Detached, false, null));
    }

    [Fact]
    public void A_peer_that_is_dropped_as_its_copy_ends_stays_dropped_without_an_error()
    {
        (PeerList peers, PeerReplica next, OwnedTasks tasks) = AddFurther();
        peers.TryDrop(next).ShouldBeTrue();

        peers.TryBind(next).ShouldBeFalse();

        (next.State, tasks.Crash).ShouldBe((PeerState.Dropped, null));
    }

    private static (PeerList, PeerReplica, OwnedTasks) AddFurther()
    {
        OwnedTasks tasks = new(NullObserver.Instance);
        PeerTimeouts timeouts = new(TimeSpan.MaxValue, TimeProvider.System, IsRecordedInSync: () => true, Expired: () => { });
        MemoryDisk disk = new(Block);
        PeerReplica secondary = new(new LoopLink(disk, "b"), new(AttachMode.None, AttachPlan.Equal, null), timeouts, tasks);
        PeerReplica next = new(new LoopLink(disk, "c"), new(AttachMode.Full, AttachPlan.Further, null), timeouts, tasks);
        PeerList peers = new(tasks, _ => { });
        (peers.TryAdd(secondary) && peers.TryAdd(next, secondary)).ShouldBeTrue();
        return (peers, next, tasks);
    }

    private static async Task ShouldBeStoppedAsync(Pair pair)
    {
        await Eventually.TrueAsync(() => pair.Primary.Reopening.Requested.IsCompleted, "the primary stops");
        (pair.PrimaryDisk.Fault, pair.PrimaryDisk.Gate, pair.PrimaryLineage.OnChange) = (null, null, null);
        pair.Primary.Tasks.Crash.ShouldNotBeNull().Message.ShouldContain($"assertion failed: {Rule}");
        (await pair.Primary.WriteAsync(0, new byte[Block])).ShouldBe(BlockStatus.Shutdown);
        await pair.PrimaryDisk.ShouldHoldAsync(0, Block, Old);
    }
}
