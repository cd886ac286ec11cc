using Colo.Contracts;
using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

public sealed class SecondaryTests
{
    [Fact]
    public async Task LatestWrite_gives_every_acknowledged_write_and_drops_the_buffers()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, 8192, 0x33);
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LatestWrite);
        pair.Secondary.State.ShouldBe(ReplicationState.Done);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(0, 4096, 0x22);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(4096, 4096, 0x01);
        (await pair.Secondary.SecondaryVmDisk.ReadAsync(0, new byte[4096].AsMemory())).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task The_secondary_measures_for_how_long_it_has_received_writes_since_its_checkpoint()
    {
        await using Pair pair = await RunningAsync();
        TimeSpan step = TimeSpan.FromMilliseconds(100);
        for (int i = 0; i < 3; i++)
        {
            await pair.Primary.WriteAsync(0, 4096, 0x22);
            pair.Time.Advance(step);
        }

        pair.Secondary.UncheckpointedFor.ShouldBe(2 * step);
        await pair.Primary.CheckpointAsync(One);
        pair.Secondary.UncheckpointedFor.ShouldBe(TimeSpan.Zero);
    }

    [Fact]
    public async Task Zeroing_reads_no_holes_and_keeps_the_checkpoint()
    {
        const int MiB = 1 << 20;
        await using Pair pair = await RunningAsync(lengthBytes: 4 * MiB);
        pair.SecondaryDisk.ReportsHoles = true;
        await pair.Primary.WriteAsync(MiB + 4096, 4096, 0x22);
        await pair.Primary.CheckpointAsync(One);
        int reads = pair.SecondaryDisk.Reads;

        (await pair.Primary.WriteZeroesAsync(new(0, 4 * MiB))).ShouldBe(BlockStatus.Ok);
        pair.SecondaryDisk.Reads.ShouldBe(reads + 1);

        await pair.Primary.WriteAsync(0, 4096, 0x33);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(MiB + 4096, 4096, 0x22);
    }

    [Fact]
    public async Task Zeroing_a_hole_writes_nothing_to_the_buffer()
    {
        await using Pair pair = await RunningAsync(lengthBytes: 4 << 20);
        pair.SecondaryDisk.ReportsHoles = true;

        (await pair.Primary.WriteZeroesAsync(new(0, 4 << 20))).ShouldBe(BlockStatus.Ok);

        List<BlockExtent> saved = [];
        await pair.Epochs.Hidden.GetExtentsAsync(new(0, 4 << 20), saved);
        saved.ShouldAllBe(extent => (extent.Kind & ExtentKind.Hole) != 0);
    }

    [Fact]
    public async Task Copies_that_wait_for_a_hung_disk_hold_a_bounded_number_of_buffers()
    {
        const int Writes = 100;
        await using Pair pair = await RunningAsync(lengthBytes: Writes << 16);
        TaskCompletionSource hung = new(TaskCreationOptions.RunContinuationsAsynchronously);
        int reads = 0;
        pair.SecondaryDisk.Gate = (op, _) => op == "read" && Interlocked.Increment(ref reads) > 0 ? hung.Task : Task.CompletedTask;
        ReplicationTarget target = pair.Secondary.OpenTarget(One);

        Task<BlockStatus>[] writes = [.. Enumerable.Range(0, Writes).Select(i => target.WriteAsync(i << 16, new byte[4096]).AsTask())];
        int waiting = Volatile.Read(ref reads);
        hung.SetResult();

        waiting.ShouldBeInRange(1, 32);
        (await Task.WhenAll(writes)).ShouldAllBe(status => status == BlockStatus.Ok);
    }

    [Fact]
    public async Task Nothing_is_served_before_the_promotion()
    {
        await using Pair pair = await RunningAsync();
        IBlockDevice served = pair.Secondary.PromotedDisk;
        (await served.ReadAsync(0, new byte[4096].AsMemory())).ShouldBe(BlockStatus.Shutdown);
        await served.WriteAsync(0, 4096, 0x22, BlockStatus.Shutdown);
    }

    [Fact]
    public async Task A_failed_write_fails_the_current_resync_and_not_the_next_one()
    {
        await using Pair pair = await OpenAsync();
        await pair.Secondary.StartAsync(One, filling: true);
        ReplicationTarget target = pair.Secondary.OpenTarget(One);
        pair.SecondaryDisk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        await target.WriteAsync(0, 4096, 0x22, BlockStatus.NoSpace);
        pair.SecondaryDisk.Fault = null;
        (await target.CheckpointAsync()).ShouldBe(BlockStatus.IoError);

        // The primary got the error and disconnected. It returns with a new resync.
        pair.Secondary.PrimaryConnected();
        await target.WriteAsync(0, 4096, 0x22);
        (await target.CheckpointAsync()).ShouldBe(BlockStatus.Ok);
        pair.Secondary.IsResyncing.ShouldBeFalse();
    }

    [Fact]
    public async Task A_resync_target_is_not_promoted_and_holds_no_checkpoint()
    {
        await using Pair pair = await OpenAsync();
        await pair.Secondary.StartAsync(One, filling: true);
        await pair.Secondary.OpenTarget(One).WriteAsync(0, 4096, 0x22);
        pair.Secondary.BufferedBytes.ShouldBe(0);
        (await pair.Secondary.SecondaryVmDisk.ReadAsync(0, new byte[4096].AsMemory())).ShouldBe(BlockStatus.Shutdown);
        foreach (RecoveryPoint point in Enum.GetValues<RecoveryPoint>())
        {
            (await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.StopAsync(One, failover: true, point)))
                .Fault.ShouldBe(ReplicationFault.WrongState);
        }

        await pair.Secondary.CheckpointAsync(One);
        pair.Secondary.IsResyncing.ShouldBeFalse();
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
    }

    [Fact]
    public async Task The_first_write_to_a_megabyte_costs_one_read_and_one_hidden_write()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01);
        int reads = pair.SecondaryDisk.Reads;
        await pair.Primary.WriteAsync(1 << 20, 1 << 20, 0x22);
        (pair.SecondaryDisk.Reads - reads).ShouldBe(1);
        pair.Epochs.Hidden.Writes.ShouldBe(1);
        await pair.Primary.WriteAsync(1 << 20, 1 << 20, 0x23);
        pair.Epochs.Hidden.Writes.ShouldBe(1);
        pair.SecondaryNews.CopiedBytes.ShouldBe(1 << 20);
    }

    [Fact]
    public async Task Concurrent_first_writes_to_one_grain_copy_it_once_and_neither_writes_before()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        TaskCompletionSource copy = new();
        pair.Epochs.Hidden.Gate = (op, _) => op == "write" ? copy.Task : Task.CompletedTask;
        ReplicationTarget target = pair.Secondary.OpenTarget(One);
        Task<BlockStatus> one = target.WriteAsync(0, Enumerable.Repeat((byte)0x22, 2048).ToArray()).AsTask();
        Task<BlockStatus> two = target.WriteAsync(2048, Enumerable.Repeat((byte)0x33, 2048).ToArray()).AsTask();
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x01);
        copy.SetResult();
        (await one).ShouldBe(BlockStatus.Ok);
        (await two).ShouldBe(BlockStatus.Ok);
        pair.Epochs.Hidden.Writes.ShouldBe(1);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        pair.SecondaryDisk.Content.ShouldHold(2048, 2048, 0x33);
    }

    [Fact]
    public async Task A_partial_write_of_the_secondary_VM_is_filled_from_its_view()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(1000, 5000, 0x33);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 1000, 0x01);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(1000, 5000, 0x33);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(6000, 4096, 0x01);
        (await pair.Secondary.SecondaryVmDisk.WriteZeroesAsync(new(2000, 100))).ShouldBe(BlockStatus.Ok);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(2000, 100, 0);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(2100, 1000, 0x33);
    }

    [Fact]
    public async Task A_read_that_races_with_the_first_overwrite_gets_the_old_content()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        TaskCompletionSource reading = new();
        bool isView = true;
        pair.SecondaryDisk.Gate = (op, _) => op == "read" && isView ? reading.Task : Task.CompletedTask;
        Task<byte[]> view = Bytes.ReadAsync(pair.Secondary.SecondaryVmDisk, 0, 4096);
        isView = false;
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        reading.SetResult();
        (await view).ShouldAllBe(b => b == 0x01);
    }

    [Fact]
    public async Task Forwards_called_before_a_checkpoint_belong_to_it_and_later_ones_do_not()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        ReplicationTarget target = pair.Secondary.OpenTarget(One);
        TaskCompletionSource slow = new();
        pair.SecondaryDisk.Gate = (op, offset) => op == "write" && offset == 0 ? slow.Task : Task.CompletedTask;
        Task<BlockStatus> before = target.WriteAsync(0, Enumerable.Repeat((byte)0x22, 4096).ToArray()).AsTask();
        Task<BlockStatus> checkpoint = target.CheckpointAsync().AsTask();
        Task<BlockStatus> after = target.WriteAsync(4096, Enumerable.Repeat((byte)0x33, 4096).ToArray()).AsTask();
        checkpoint.IsCompleted.ShouldBeFalse();
        after.IsCompleted.ShouldBeFalse();
        slow.SetResult();
        (await before).ShouldBe(BlockStatus.Ok);
        (await checkpoint).ShouldBe(BlockStatus.Ok);
        (await after).ShouldBe(BlockStatus.Ok);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(4096, 4096, 0x01);
    }

    [Fact]
    public async Task A_view_never_mixes_epochs()
    {
        // The primary writes the same number over the whole disk, then checkpoints: whatever the view shows, it is one number.
        await using Pair pair = await RunningAsync(256 << 10);
        using CancellationTokenSource stop = new();
        Task<int> reader = Task.Run(async () =>
        {
            int seen = 0;
            byte[] content = new byte[256 << 10];
            while (!stop.IsCancellationRequested)
            {
                (await pair.Secondary.SecondaryVmDisk.ReadAsync(0, content.AsMemory())).ShouldBe(BlockStatus.Ok);
                content.AsSpan().IndexOfAnyExcept(content[0]).ShouldBe(-1);
                seen++;
            }

            return seen;
        });
        for (byte number = 1; number <= 100; number++)
        {
            for (int offset = 0; offset < 256 << 10; offset += 16 << 10)
            {
                await pair.Primary.WriteAsync(offset, 16 << 10, number);
            }

            await pair.Primary.CheckpointAsync(One);
            await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 256 << 10, number);
        }

        await stop.CancelAsync();
        (await reader).ShouldBeGreaterThan(0);
    }

    [Fact]
    public async Task The_high_water_mark_requests_a_checkpoint_once_an_epoch()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01, buffer: new(2 << 20, BufferFullPolicy.Checkpoint, 1 << 20));
        await pair.Primary.WriteAsync(0, 512 << 10, 0x22);
        pair.SecondaryNews.Wanted.ShouldBeEmpty();
        await pair.Primary.WriteAsync(512 << 10, 1 << 20, 0x22);
        await pair.Primary.WriteAsync(1536 << 10, 64 << 10, 0x22);
        pair.SecondaryNews.Wanted.ShouldBe([CheckpointReason.HighWater]);
        await pair.Primary.CheckpointAsync(One);
        await pair.Primary.WriteAsync(0, 1 << 20, 0x23);
        pair.SecondaryNews.Wanted.Count.ShouldBe(2);
    }

    [Fact]
    public async Task At_the_limit_the_last_checkpoint_is_dropped_and_the_next_one_is_complete()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01, buffer: new(1 << 20, BufferFullPolicy.Checkpoint));
        await pair.Primary.WriteAsync(0, 1 << 20, 0x22);
        await pair.Primary.WriteAsync(2 << 20, 4096, 0x22);
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
        pair.SecondaryNews.Wanted.ShouldContain(CheckpointReason.BufferFull);
        pair.Secondary.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldNotBeNull();
        await pair.Primary.CheckpointAsync(One);
        pair.Secondary.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldBeNull();
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(2 << 20, 4096, 0x22);
    }

    [Fact]
    public async Task At_the_limit_the_detach_policy_degrades_the_primary()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01, buffer: new(1 << 20, BufferFullPolicy.Detach));
        await pair.Primary.WriteAsync(0, 1 << 20, 0x22);
        await pair.Primary.WriteAsync(2 << 20, 4096, 0x22);
        pair.Primary.ServeState.ShouldBe(ServeState.Degraded);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.Backup);
        pair.SecondaryDisk.Content.ShouldHold(2 << 20, 4096, 0x01);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4 << 20, 0x01);
    }

    /// <summary>Other files have filled the medium. The buffer is far from its limit.</summary>
    [Theory]
    [InlineData(BufferFullPolicy.Checkpoint)]
    [InlineData(BufferFullPolicy.Detach)]
    public async Task If_the_medium_of_the_buffer_is_full_the_last_checkpoint_is_dropped_and_the_secondary_stays(BufferFullPolicy policy)
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01, buffer: new(2 << 20, policy));
        pair.Epochs.Hidden.Fault = (op, _) => op is "write" or "zero" ? BlockStatus.NoSpace : BlockStatus.Ok;
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x22);
        pair.SecondaryNews.Wanted.ShouldContain(CheckpointReason.BufferFull);
        pair.Secondary.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldNotBeNull();
        pair.Secondary.PromotionRefusal(RecoveryPoint.LatestWrite).ShouldBeNull();

        await pair.Primary.CheckpointAsync(One);
        pair.Secondary.PromotionRefusal(RecoveryPoint.LastCheckpoint).ShouldBeNull();
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
    }

    [Fact]
    public async Task A_checkpoint_does_not_overtake_a_write_that_finds_the_buffer_full()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        TaskCompletionSource saving = new();
        pair.Epochs.Hidden.Gate = (_, _) => saving.Task;
        pair.Epochs.Hidden.Fault = (op, _) => op is "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        ReplicationTarget target = pair.Secondary.OpenTarget(One);

        Task write = target.WriteAsync(0, 4096, 0x22);
        Task<BlockStatus> checkpoint = target.CheckpointAsync().AsTask();
        saving.SetResult();

        await write;
        (await checkpoint).ShouldBe(BlockStatus.Ok);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
    }

    [Fact]
    public async Task A_call_or_forward_of_a_lower_term_is_refused_and_a_higher_one_is_stored_first()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        ReplicationTarget old = pair.Secondary.OpenTarget(One);
        pair.SecondaryTerms.Fails = true;
        await Should.ThrowAsync<IOException>(async () => await pair.Secondary.CheckpointAsync(new Term(3)));
        await old.WriteAsync(0, 4096, 0x22);
        pair.Secondary.Epoch.ShouldBe(1);
        pair.SecondaryTerms.Fails = false;
        await pair.Secondary.CheckpointAsync(new Term(3));
        pair.SecondaryTerms.Stored.ShouldBe(new Term(3));
        await old.WriteAsync(0, 4096, 0x33, BlockStatus.Shutdown);
        (await old.FlushAsync()).ShouldBe(BlockStatus.Shutdown);
        (await Should.ThrowAsync<StaleTermException>(async () => await pair.Secondary.CheckpointAsync(new Term(2))))
            .Seen.ShouldBe(new Term(3));
        Should.Throw<StaleTermException>(() => pair.Secondary.OpenTarget(One));
        Should.Throw<StaleTermException>(() => pair.Secondary.GetError(One));
        await Should.ThrowAsync<StaleTermException>(async () => await pair.OpenSecondaryAsync(pair.Epochs.Reopen(), term: One));
    }

    [Fact]
    public async Task A_restarted_secondary_adopts_its_buffers_and_the_epoch_continues()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 8192, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(4096, 8192, 0x33);
        await using SecondaryReplica again = await pair.OpenSecondaryAsync(pair.Epochs.Reopen());
        again.State.ShouldBe(ReplicationState.Running);
        again.Epoch.ShouldBe(1);
        await again.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        await again.SecondaryVmDisk.ShouldHoldAsync(4096, 8192, 0x33);
        await again.OpenTarget(One).WriteAsync(0, 4096, 0x44);
        await again.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        await again.CheckpointAsync(One);
        await again.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x44);
        await again.SecondaryVmDisk.ShouldHoldAsync(4096, 4096, 0x22);
    }

    [Fact]
    public async Task A_secondary_that_lost_its_buffers_has_no_last_checkpoint_but_every_write()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 8192, 0x22);
        await using SecondaryReplica again = await pair.OpenSecondaryAsync(pair.Epochs.Reopen(withPairs: false));
        again.HoldsCheckpoint.ShouldBeFalse();
        (await Should.ThrowAsync<ReplicationException>(
            async () => await again.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint)))
            .Fault.ShouldBe(ReplicationFault.WrongState);
        await again.StopAsync(One.Next(), failover: true, RecoveryPoint.LatestWrite);
        await again.PromotedDisk.ShouldHoldAsync(0, 8192, 0x22);
    }

    [Fact]
    public async Task A_commit_that_was_killed_in_the_middle_is_done_again_and_gives_the_same_disk()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01);
        await pair.Primary.WriteAsync(0, 4 << 20, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(1 << 20, 1 << 20, 0x33);
        TaskCompletionSource kill = new();
        pair.SecondaryDisk.Gate = (op, offset) => op == "write" && offset >= 2 << 20 ? kill.Task : Task.CompletedTask;
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await pair.Secondary.PromotedDisk.WriteAsync(512 << 10, 4096, 0x44);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(3 << 20, 1 << 20, 0x01);
        MemoryEpochStore left = pair.Epochs.Reopen();
        left.Record.Phase.ShouldBe(EpochPhase.Committing);
        pair.SecondaryDisk.Gate = null;
        await using SecondaryReplica again = await pair.OpenSecondaryAsync(left, term: One.Next());
        (await again.CommitCompletion).ShouldBeTrue();
        again.State.ShouldBe(ReplicationState.Done);
        kill.SetResult();
        await pair.Secondary.CommitCompletion;
        pair.SecondaryDisk.Content.ShouldHold(0, 512 << 10, 0x01);
        pair.SecondaryDisk.Content.ShouldHold(512 << 10, 4096, 0x44);
        pair.SecondaryDisk.Content.ShouldHold((512 << 10) + 4096, (512 << 10) - 4096, 0x01);
        pair.SecondaryDisk.Content.ShouldHold(1 << 20, 1 << 20, 0x33);
        pair.SecondaryDisk.Content.ShouldHold(2 << 20, 2 << 20, 0x01);
    }

    [Fact]
    public async Task A_flush_during_the_commit_is_answered_once_the_data_would_survive_a_power_loss()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01);
        await pair.Primary.WriteAsync(0, 4 << 20, 0x22);
        TaskCompletionSource commit = new();
        pair.SecondaryDisk.Gate = (op, offset) => op == "write" && offset >= 2 << 20 ? commit.Task : Task.CompletedTask;
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await pair.Secondary.PromotedDisk.WriteAsync(0, 4096, 0x44);
        Task<BlockStatus> flush = pair.Secondary.PromotedDisk.FlushAsync().AsTask();
        Task<BlockStatus> durable = pair.Secondary.PromotedDisk.WriteAsync(4096, new byte[4096], RequestFlags.ForceUnitAccess).AsTask();

        // The write may wait for the committer, which may be at the same place.
        byte[] written = [.. Enumerable.Repeat((byte)0xff, 4096)];
        await Eventually.TrueAsync(
            async () => await pair.Secondary.PromotedDisk.ReadAsync(4096, written) == BlockStatus.Ok
                && !written.AsSpan().ContainsAnyExcept((byte)0),
            "it is written");
        flush.IsCompleted.ShouldBeFalse("the disk is a mixture until the commit has ended");
        durable.IsCompleted.ShouldBeFalse("the disk is a mixture until the commit has ended");

        commit.SetResult();
        (await flush).ShouldBe(BlockStatus.Ok);
        (await durable).ShouldBe(BlockStatus.Ok);
        await using SecondaryReplica rebooted = await pair.OpenSecondaryAsync(pair.Epochs.Reopen(withPairs: false), term: One.Next());
        await rebooted.PromotedDisk.ShouldHoldAsync(0, 4096, 0x44);
        await rebooted.PromotedDisk.ShouldHoldAsync(4096, 4096, 0);
        await rebooted.PromotedDisk.ShouldHoldAsync(8192, (4 << 20) - 8192, 0x01);
    }

    [Fact]
    public async Task A_flush_that_waits_for_the_commit_does_not_hold_up_the_closing_of_the_replica()
    {
        await using Pair pair = await RunningAsync(4 << 20, fill: 0x01);
        await pair.Primary.WriteAsync(0, 4 << 20, 0x22);
        TaskCompletionSource begun = new();
        TaskCompletionSource written = new();
        pair.SecondaryDisk.Gate = (op, _) =>
        {
            begun.TrySetResult();
            return op == "write" ? written.Task : Task.CompletedTask;
        };
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await begun.Task;
        Task<BlockStatus> flush = pair.Secondary.PromotedDisk.FlushAsync().AsTask();
        pair.Secondary.EndCommit(after: TimeSpan.FromSeconds(5));
        pair.Time.Advance(TimeSpan.FromSeconds(5));
        written.SetResult();
        (await flush).ShouldBe(BlockStatus.Shutdown);
        pair.Epochs.Record.Phase.ShouldBe(EpochPhase.Committing);
    }

    [Fact]
    public async Task A_checkpoint_whose_fresh_buffers_are_gone_fails_with_that_reason_and_the_next_one_makes_others()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.Epochs.Lost = pair.Secondary.Epoch + 1;
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One)))
            .Message.ShouldContain("a buffer is gone");
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        await pair.Secondary.CheckpointAsync(One);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
        await using SecondaryReplica again = await pair.OpenSecondaryAsync(pair.Epochs.Reopen());
        again.HoldsCheckpoint.ShouldBeTrue();
    }

    [Fact]
    public async Task A_checkpoint_whose_buffer_failed_a_flush_is_never_served()
    {
        await using Pair pair = await Pair.RunningAsync();
        pair.Epochs.Hidden.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Secondary.CheckBuffersAsync();
        pair.Epochs.Hidden.Fault = null;

        await Should.ThrowAsync<ReplicationException>(
            async () => await pair.Secondary.StopAsync(new(2), failover: true, RecoveryPoint.LastCheckpoint));
    }

    [Fact]
    public async Task A_flush_after_a_failover_waits_until_the_end_of_the_commit_is_stored()
    {
        await using Pair pair = await Pair.RunningAsync();
        int attempts = 0;
        pair.StoreCommittedAsync = () => throw new IOException($"attempt {++attempts}");
        await pair.Secondary.StopAsync(new(2), failover: true, RecoveryPoint.LastCheckpoint);

        Task<BlockStatus> flush = pair.Secondary.PromotedDisk.FlushAsync().AsTask();
        await pair.PassTimeUntil(() => attempts > 1, "the store is retried");
        flush.IsCompleted.ShouldBeFalse();

        pair.StoreCommittedAsync = () => Task.CompletedTask;
        await pair.PassTimeUntil(() => flush.IsCompleted, "the flush is answered");
        (await flush).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task Closing_waits_for_a_running_checkpoint_which_would_remove_the_buffers_of_the_next_opening()
    {
        Pair pair = await RunningAsync(fill: 0x01);
        TaskCompletionSource recorded = new();
        pair.Epochs.CommitGate = () => recorded.Task;
        Task<CheckpointReport> checkpoint = pair.Secondary.CheckpointAsync(One).AsTask();
        Task closed = pair.Secondary.DisposeAsync().AsTask();
        // Long enough to see that it does not wait; a slow machine cannot make this fail.
        await Task.WhenAny(closed, Task.Delay(TimeSpan.FromMilliseconds(200)));
        closed.IsCompleted.ShouldBeFalse("the checkpoint still runs");
        recorded.SetResult();
        await checkpoint;
        await closed;
        await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One));
        await pair.DisposeAsync();
    }
}
