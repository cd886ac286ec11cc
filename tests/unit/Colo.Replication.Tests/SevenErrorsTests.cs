using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

public sealed class SevenErrorsTests
{
    [Fact]
    public async Task Error_1_goes_to_the_guest_and_what_the_failing_disk_holds_never_goes_to_the_secondary()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(4096, 4096, 0x11);

        // The write was acknowledged, and Linux could not bring it to the disk.
        pair.PrimaryDisk.Content.Slice(4096, 4096).Fill(0x01);
        pair.PrimaryDisk.Fault = (op, offset) => op == "write" && offset == 4096 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(4096, 4096, 0x22, BlockStatus.IoError);
        pair.Primary.GetError(One)!.Number.ShouldBe(ReplicationError.PrimaryDisk);
        pair.SecondaryDisk.Content.ShouldHold(4096, 4096, 0x22);
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);
        pair.PrimaryDisk.Fault = null;
        await pair.PassTimeUntil(() => pair.Primary.HasAllContent, "the disk has it again");
        pair.SecondaryDisk.Content.ShouldEqual(pair.PrimaryDisk.Content, "secondary after the repair");
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task Error_1_if_the_local_disk_cannot_even_be_read_makes_the_guest_read_the_secondary()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.PrimaryDisk.Fault = (_, offset) => offset == 4096 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(4096, 4096, 0x22, BlockStatus.IoError);

        // The disk is readable again but has the old content. The guest may already have seen the new content.
        pair.PrimaryDisk.Fault = null;
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);
        await pair.Primary.WriteAsync(4096, 4096, 0x33);
        int remoteReads = pair.Link.Log.Count(op => op == "read");
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x33);
        pair.Link.Log.Count(op => op == "read").ShouldBe(remoteReads);
    }

    [Fact]
    public async Task A_secondary_that_alone_holds_some_content_is_not_detached()
    {
        await using Pair pair = await RunningAsync();

        // Any other error would make the whole extent suspect.
        pair.PrimaryDisk.Fault = (_, _) => BlockStatus.NoSpace;
        await pair.Primary.WriteAsync(0, 4096, 0x22, BlockStatus.NoSpace);
        ReplicationException refused =
            await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.DetachSecondaryAsync(One));
        refused.Message.ShouldContain("only the secondary has the content of 4096 bytes");
        pair.PrimaryDisk.Fault = null;
        await pair.Primary.WriteAsync(0, 4096, 0x33);
        await pair.Primary.DetachSecondaryAsync(One);
    }

    [Fact]
    public async Task What_only_the_secondary_holds_comes_back_to_the_local_disk_once_it_takes_writes()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.PrimaryDisk.Fault = (_, offset) => offset == 4096 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(4096, 4096, 0x22, BlockStatus.IoError);
        pair.Time.Advance(TimeSpan.FromSeconds(1));
        pair.PrimaryDisk.Content.ShouldHold(4096, 4096, 0x01);
        pair.PrimaryDisk.Fault = null;
        await Eventually.TrueAsync(
            () =>
            {
                pair.Time.Advance(TimeSpan.FromSeconds(1));
                return pair.PrimaryDisk.Content[4096] == 0x22;
            },
            "the local disk has it again");
        pair.SecondaryDisk.Content.ShouldEqual(pair.PrimaryDisk.Content, "the replicas after the repair");
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task A_repeated_error_1_does_not_bring_back_outdated_local_content()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.PrimaryDisk.Fault = (_, offset) => offset == 4096 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(4096, 4096, 0x22, BlockStatus.IoError);
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);

        // The disk reads again, its old content, and refuses a longer write.
        pair.PrimaryDisk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        await pair.Primary.WriteAsync(4096, 8192, 0x33, BlockStatus.NoSpace);
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x33);
    }

    [Fact]
    public async Task A_sector_that_the_local_disk_cannot_read_is_read_from_the_secondary_and_reported_and_written_again()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(4096, 4096, 0x22);
        pair.PrimaryDisk.Content.Slice(4096, 4096).Clear();
        pair.PrimaryDisk.Fault = (_, offset) => offset == 4096 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);
        pair.Primary.GetError(One)!.Number.ShouldBe(ReplicationError.PrimaryDisk);

        // The secondary has the only readable copy, so it stays until the disk accepts the sector again.
        ReplicationException refused =
            await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.DetachSecondaryAsync(One));
        refused.Message.ShouldContain("only the secondary has the content of 4096 bytes");
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
        pair.PrimaryDisk.Fault = null;
        await pair.PassTimeUntil(() => pair.Primary.HasAllContent, "the sector is written again");
        await pair.Primary.DetachSecondaryAsync(One);
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x22);
    }

    [Fact]
    public async Task A_repair_that_ends_after_the_secondary_was_lost_does_not_overwrite_what_the_guest_has_written_since()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        TaskCompletionSource reached = new();
        TaskCompletionSource goOn = new();
        pair.PrimaryDisk.Gate = (op, _) => op == "write" && reached.TrySetResult() ? goOn.Task : Task.CompletedTask;
        pair.PrimaryDisk.Fault = (op, _) => op == "read" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.ShouldHoldAsync(4096, 4096, 0x01);
        await pair.PassTimeUntil(() => reached.Task.IsCompleted, "the sector is being written again");
        pair.Link.Break("cut");
        await Eventually.TrueAsync(() => pair.Primary.ServeState != ServeState.Replicating, "the loss is noticed");

        // A write that does not wait for the repair ends within this time, and the repair overwrites it.
        Task written = pair.Primary.WriteAsync(4096, 4096, 0x22);
        await Task.WhenAny(written, Task.Delay(100));
        goOn.SetResult();
        await pair.PassTimeUntil(
            () => written.IsCompleted && pair.Primary.ServeState == ServeState.Degraded, "the disk answers, so the primary degrades");
        await written;
        pair.PrimaryDisk.Content.ShouldHold(4096, 4096, 0x22);
    }

    [Fact]
    public async Task Reads_never_go_to_the_secondary_while_the_local_disk_answers()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.ShouldHoldAsync(0, 1 << 20, 0x01);
        pair.Link.Log.ShouldNotContain("read");
    }

    [Fact]
    public async Task Error_2_is_latched_once_and_a_checkpoint_after_it_fails_and_says_why()
    {
        await using Pair pair = await RunningAsync();
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(8192, 4096, 0x22);
        ReplicationException failed = await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.CheckpointAsync(One));
        failed.Fault.ShouldBe(ReplicationFault.CheckpointFailed);
        failed.Error!.Number.ShouldBe(ReplicationError.Forward);
        failed.Message.ShouldContain("[8192, 12288)");
        failed.Message.ShouldContain("error 2");

        // A failed checkpoint does not clear the error.
        pair.Primary.GetError(One)!.Number.ShouldBe(ReplicationError.Forward);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 1 << 20, 0);
    }

    [Fact]
    public async Task Error_3_stops_the_write_and_the_epoch_cannot_be_closed()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.Epochs.Hidden.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x01);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.Backup);
        pair.Primary.GetError(One)!.Number.ShouldBe(ReplicationError.Forward);
        ReplicationException failed = await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One));
        failed.Error!.Number.ShouldBe(ReplicationError.Backup);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
    }

    [Fact]
    public async Task Error_3_also_if_the_old_content_cannot_be_read()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.SecondaryDisk.Fault = (op, _) => op == "read" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x01);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.Backup);
    }

    [Fact]
    public async Task Error_4_is_latched_and_the_view_keeps_the_last_checkpoint()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.SecondaryDisk.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.SecondaryDisk);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.CheckpointAsync(One)))
            .Error!.Number.ShouldBe(ReplicationError.SecondaryDisk);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
    }

    [Fact]
    public async Task Error_5_goes_to_the_secondary_guest_and_harms_no_checkpoint()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.Epochs.Active.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, 4096, 0x22, BlockStatus.IoError);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.ActiveDisk);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        await pair.Primary.CheckpointAsync(One);
        pair.Secondary.GetError(One).ShouldBeNull();
    }

    [Fact]
    public async Task Error_6_fails_the_checkpoint_and_the_next_one_may_succeed()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.Epochs.FailsToCommit = true;
        ReplicationException failed = await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.CheckpointAsync(One));
        failed.Fault.ShouldBe(ReplicationFault.CheckpointFailed);
        failed.Message.ShouldContain("cannot be recorded");
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.MakeEmpty);
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x01);
        pair.Epochs.FailsToCommit = false;
        await pair.Primary.CheckpointAsync(One);
        pair.Secondary.GetError(One).ShouldBeNull();
        await pair.Secondary.SecondaryVmDisk.ShouldHoldAsync(0, 4096, 0x22);
    }

    [Fact]
    public async Task Error_6_if_fresh_buffers_cannot_be_made()
    {
        await using Pair pair = await OpenAsync();
        pair.Epochs.FailsToPrepare = true;
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.StartAsync(One, filling: false)))
            .Error!.Number.ShouldBe(ReplicationError.MakeEmpty);
        pair.Epochs.FailsToPrepare = false;
        await pair.Secondary.StartAsync(One, filling: false);
        pair.Secondary.State.ShouldBe(ReplicationState.Running);
    }

    [Fact]
    public async Task Error_6_if_the_buffers_cannot_be_emptied_at_start()
    {
        await using Pair pair = await OpenAsync(
            prepare: p =>
                p.Epochs.OnPrepared = (hidden, _) => hidden.Fault = (op, _) => op == "empty" ? BlockStatus.IoError : BlockStatus.Ok);
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Secondary.StartAsync(One, filling: false)))
            .Error!.Number.ShouldBe(ReplicationError.MakeEmpty);
        pair.Secondary.State.ShouldBe(ReplicationState.None);
    }

    [Fact]
    public async Task Error_7_leaves_a_serving_device_whose_writes_follow_the_rule_of_FAILOVER_FAILED()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 8192, 0x22);
        await pair.Secondary.SecondaryVmDisk.WriteAsync(8192, 4096, 0x33);
        pair.SecondaryDisk.Fault = (op, offset) => op == "write" && offset == 0 ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await Eventually.TrueAsync(() => pair.Secondary.State == ReplicationState.FailoverFailed, "the commit has failed");
        pair.Secondary.GetError(One.Next())!.Number.ShouldBe(ReplicationError.FailoverCommit);

        IBlockDevice served = pair.Secondary.PromotedDisk;
        await served.WriteAsync(4096, 2048, 0x44);
        await served.WriteAsync(12288, 4096, 0x55);
        pair.SecondaryDisk.Content.ShouldHold(4096, 4096, 0x22);
        pair.SecondaryDisk.Content.ShouldHold(12288, 4096, 0x55);
        await served.ShouldHoldAsync(0, 4096, 0x01);
        await served.ShouldHoldAsync(4096, 2048, 0x44);
        await served.ShouldHoldAsync(6144, 2048, 0x01);
        await served.ShouldHoldAsync(8192, 4096, 0x33);
        await served.ShouldHoldAsync(12288, 4096, 0x55);
        (await served.FlushAsync()).ShouldBe(BlockStatus.IoError, "the disk is a mixture");

        // The disk works again, and everything gets where it belongs without another call.
        pair.SecondaryDisk.Fault = null;
        await pair.PassTimeUntil(() => pair.Secondary.State == ReplicationState.Done, "the commit is repeated");
        (await pair.Secondary.CommitCompletion).ShouldBeTrue();
        (await served.FlushAsync()).ShouldBe(BlockStatus.Ok);
        pair.SecondaryDisk.Content.ShouldHold(0, 4096, 0x01);
        pair.SecondaryDisk.Content.ShouldHold(4096, 2048, 0x44);
        pair.SecondaryDisk.Content.ShouldHold(6144, 2048, 0x01);
        pair.SecondaryDisk.Content.ShouldHold(8192, 4096, 0x33);
        pair.SecondaryDisk.Content.ShouldHold(12288, 4096, 0x55);
    }

    [Fact]
    public async Task After_error_7_a_second_copy_is_completed_without_another_call()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 8192, 0x22);
        pair.SecondaryDisk.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);
        await Eventually.TrueAsync(() => pair.Secondary.State == ReplicationState.FailoverFailed, "the commit has failed");
        await using PrimaryReplica promoted = await PrimaryReplica.OpenAsync(
            new PrimaryReplicaOptions { Uid = Uid, Node = SecondaryNode, Term = One.Next(), WaitForSecondary = false },
            pair.Secondary.PromotedDisk,
            await new MemoryLineageStore().OpenAsync(pair.SecondaryDisk),
            pair.Arbiter,
            new MemoryTermStore(),
            pair.Time);
        await promoted.Confirmed;

        pair.SecondaryDisk.Fault = null;
        MemoryDisk copy = new(1 << 20);
        await pair.PassTimeUntil(() => pair.Secondary.State == ReplicationState.Done, "the commit is repeated");
        await promoted.AttachSecondaryAsync(
            One.Next(), new LoopLink(copy, PrimaryNode) { CheckpointCall = _ => new(BlockStatus.Ok) }, AttachMode.Full);

        (await promoted.ResyncCompletion).ShouldBeTrue(promoted.ResyncProgress?.Failure);
        copy.Content.ShouldHold(0, 1 << 20, 0x01);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact]
    public async Task While_the_commit_runs_a_refused_write_to_the_disk_fails_the_commit_and_not_the_guest()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        await pair.Primary.WriteAsync(512 << 10, 4096, 0x22);
        TaskCompletionSource first = new();
        pair.SecondaryDisk.Gate = (op, offset) => op == "write" && offset == 0 ? first.Task : Task.CompletedTask;
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LastCheckpoint);

        pair.SecondaryDisk.Fault = (op, _) => op == "write" ? BlockStatus.NoSpace : BlockStatus.Ok;
        BlockStatus written = await pair.Secondary.PromotedDisk.WriteAsync(512 << 10, Enumerable.Repeat((byte)0x33, 4096).ToArray());
        pair.SecondaryDisk.Fault = null;
        first.SetResult();
        written.ShouldBe(BlockStatus.Ok);
        await pair.PassTimeUntil(() => pair.Secondary.State == ReplicationState.Done, "the commit is repeated");

        pair.SecondaryDisk.Content.ShouldHold(512 << 10, 4096, 0x33);
    }

    [Fact]
    public async Task The_first_error_since_the_last_checkpoint_is_kept_and_each_is_reported()
    {
        await using Pair pair = await RunningAsync(fill: 0x01);
        pair.Epochs.Active.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Secondary.SecondaryVmDisk.WriteAsync(0, 4096, 0x22, BlockStatus.IoError);
        pair.Epochs.Hidden.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.Secondary.OpenTarget(One).WriteAsync(0, 4096, 0x22, BlockStatus.IoError);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.ActiveDisk);
        pair.SecondaryNews.Errors.Select(error => error.Number)
            .ShouldBe([ReplicationError.ActiveDisk, ReplicationError.Backup]);
    }
}
