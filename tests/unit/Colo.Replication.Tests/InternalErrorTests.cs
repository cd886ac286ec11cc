using System.Reflection;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>No input can violate an invariant, so these tests change private state. Each replica must still close afterwards.</summary>
public sealed class InternalErrorTests
{
    private const int Block = 4096;
    private const byte Old = 0x11;
    private const BindingFlags Private = BindingFlags.Instance | BindingFlags.NonPublic;

    [Theory]
    [InlineData(nameof(SecondaryReplica.HoldsCheckpoint), false, "the loss of a checkpoint is stored")]
    [InlineData(nameof(SecondaryReplica.Epoch), 7L, "a write belongs to the stored epoch")]
    public async Task A_forward_that_contradicts_the_epoch_record_is_not_written(string property, object value, string invariant)
    {
        await using Pair pair = await RunningAsync(fill: Old);
        Plant(pair, property, value);

        (await ForwardAsync(pair)).ShouldBe(BlockStatus.Shutdown);

        await ShouldBeStoppedAsync(pair, invariant);
    }

    [Fact]
    public async Task A_grain_is_not_saved_twice()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        pair.SecondaryDisk.Gate = (_, _) => Task.FromResult(BuffersOf(pair).Copied.SetAll());

        (await ForwardAsync(pair)).ShouldBe(BlockStatus.Shutdown);

        await ShouldBeStoppedAsync(pair, "saved only once");
    }

    [Theory, InlineData("read"), InlineData("write")]
    public async Task A_forward_that_throws_stops_the_secondary(string failing)
    {
        await using Pair pair = await RunningAsync(fill: Old);
        pair.SecondaryDisk.Fault = (call, _) => call == failing ? throw new InvalidOperationException("planted") : BlockStatus.Ok;

        (await ForwardAsync(pair)).ShouldBe(BlockStatus.Shutdown);

        pair.SecondaryDisk.Fault = null;
        await ShouldBeStoppedAsync(pair, "planted");
    }

    [Fact]
    public async Task A_checkpoint_does_not_reuse_an_epoch()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        Plant(pair, nameof(SecondaryReplica.Epoch), 7L);

        await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One));

        await ShouldBeStoppedAsync(pair, "never used again");
    }

    [Fact]
    public async Task A_resync_does_not_begin_unrecorded()
    {
        await using Pair pair = await OpenAsync();
        pair.SecondaryDisk.Content.Fill(Old);
        await pair.Secondary.StartAsync(One, filling: false);
        typeof(SecondaryReplica).GetField("isResyncTarget", Private)!.SetValue(pair.Secondary, true);

        await Should.ThrowAsync<ReplicationException>(
            async () => await pair.Secondary.AnnounceAsync(new(One, default, new(Guid.NewGuid()), IsEqual: false, PrimaryNode)));

        await ShouldBeStoppedAsync(pair, "a resync is stored");
    }

    [Fact]
    public async Task Lost_buffers_are_not_committed()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, Block, 0x22);
        BuffersOf(pair).IsLost = true;

        await Should.ThrowAsync<ReplicationException>(() => FailOverAsync(pair));

        pair.Epochs.Record.Phase.ShouldBe(EpochPhase.Replicating);
        await ShouldBeStoppedAsync(pair, "never committed");
    }

    [Fact]
    public async Task A_commit_that_is_stopped_writes_no_more_and_keeps_its_buffers()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, Block, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(8 * Block, Block, 0x22);
        pair.SecondaryDisk.Gate = (call, _) => Task.FromResult(pair.Secondary.Tasks.Check(call != "write", "planted"));

        await FailOverAsync(pair);

        (await pair.Secondary.CommitCompletion).ShouldBeFalse();
        (await pair.Secondary.PromotedDisk.FlushAsync()).ShouldBe(BlockStatus.Shutdown);
        pair.Epochs.Record.Phase.ShouldBe(EpochPhase.Committing);
        await pair.SecondaryDisk.ShouldHoldAsync(8 * Block, Block, Old);
    }

    [Fact]
    public async Task A_follower_does_not_write_into_another_epoch()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        pair.Secondary.KeepsCheckpoint = false;
        await pair.Primary.WriteAsync(0, Block, Old);
        Follower follower = await pair.Secondary.FollowAsync(2, () => Task.FromResult<string?>(null));
        Plant(pair, nameof(SecondaryReplica.Epoch), 7L);

        (await follower.OpenView().WriteAsync(0, new byte[Block])).ShouldBe(BlockStatus.Shutdown);

        (await follower.TriggerAsync()).ShouldBeFalse();
        await ShouldBeStoppedAsync(pair, "a write belongs to the stored epoch");
    }

    [Fact]
    public async Task A_timer_that_throws_stops_its_replica()
    {
        await using Pair pair = await RunningAsync(fill: Old);
        TimeSpan due = TimeSpan.FromMilliseconds(1);
        await using ITimer timer = pair.Secondary.Tasks.CreateTimer(pair.Time, () => throw new InvalidOperationException("planted"), due);

        pair.Time.Advance(due);

        await ShouldBeStoppedAsync(pair, "planted");
    }

    [Fact]
    public async Task A_bug_in_a_task_of_an_export_stops_the_primary_but_an_IO_error_does_not()
    {
        await using Pair pair = await RunningAsync();
        await Should.ThrowAsync<IOException>(() => pair.Primary.RunOrStopAsync(() => Task.FromException(new IOException("expected"))));

        await pair.Primary.RunOrStopAsync(() => Task.FromException(new InvalidOperationException("planted")));

        pair.Primary.Tasks.Crash.ShouldNotBeNull().Message.ShouldContain("planted");
        (await pair.Primary.WriteAsync(0, new byte[Block])).ShouldBe(BlockStatus.Shutdown);
    }

    private static void Plant(Pair pair, string property, object value) =>
        typeof(SecondaryReplica).GetProperty(property)!.SetValue(pair.Secondary, value);

    private static CheckpointBuffers BuffersOf(Pair pair) =>
        (CheckpointBuffers)typeof(SecondaryReplica).GetField("buffers", Private)!.GetValue(pair.Secondary)!;

    private static ValueTask<BlockStatus> ForwardAsync(Pair pair) => pair.Secondary.OpenTarget(One).WriteAsync(0, new byte[Block]);

    private static Task FailOverAsync(Pair pair) => pair.Secondary.StopAsync(One, failover: true, RecoveryPoint.LastCheckpoint).AsTask();

    private static async Task ShouldBeStoppedAsync(Pair pair, string reason)
    {
        EpochRecord before = pair.Epochs.Record;
        pair.Secondary.Tasks.Crash.ShouldNotBeNull().Message.ShouldContain(reason);
        (await ForwardAsync(pair)).ShouldBe(BlockStatus.Shutdown);
        await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One));
        await Should.ThrowAsync<ReplicationException>(() => FailOverAsync(pair));
        pair.Epochs.Record.ShouldBe(before);
        await pair.SecondaryDisk.ShouldHoldAsync(0, Block, Old);
    }
}
