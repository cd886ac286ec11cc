using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

public sealed class DegradeTests
{
    private static readonly byte[] Data = [.. Enumerable.Repeat((byte)0x22, 4096)];

    [Fact]
    public async Task A_write_whose_forward_failed_is_acknowledged_only_after_Stale_is_recorded()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource record = new();
        pair.Arbiter.Gate = () => record.Task;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        Task<BlockStatus> first = pair.Primary.WriteAsync(0, Data).AsTask();
        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Suspended, "suspended");
        Task<BlockStatus> later = pair.Primary.WriteAsync(8192, Data).AsTask();
        Task<BlockStatus> flush = pair.Primary.FlushAsync().AsTask();

        // Reads continue, also of the range whose write is held.
        await pair.Primary.ShouldHoldAsync(0, 4096, 0x22);
        await pair.Primary.ShouldHoldAsync(16384, 4096, 0);
        first.IsCompleted.ShouldBeFalse();
        later.IsCompleted.ShouldBeFalse();
        flush.IsCompleted.ShouldBeFalse();

        record.SetResult();
        (await first).ShouldBe(BlockStatus.Ok);
        (await later).ShouldBe(BlockStatus.Ok);
        (await flush).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
        pair.PrimaryDisk.Content.ShouldHold(8192, 4096, 0x22);
        await Eventually.TrueAsync(() => pair.Link.IsClosed, "the link is given up");
    }

    [Fact]
    public async Task A_forward_is_sent_while_the_write_to_the_local_disk_hangs()
    {
        await using Pair pair = await RunningAsync();
        using ManualResetEventSlim disk = new();
        TaskCompletionSource sent = new();
        pair.PrimaryDisk.Gate = (op, _) =>
        {
            disk.Wait(TestContext.Current.CancellationToken);
            return Task.CompletedTask;
        };
        pair.Link.Gate = (_, _) => sent.Task;
        pair.Link.Pushed = () => sent.TrySetResult();
        Task<BlockStatus> write = Task.Run(async () => await pair.Primary.WriteAsync(0, Data));
        await Eventually.TrueAsync(() => pair.Link.SentBytes > 0, "the forward is queued");

        await pair.PassTimeUntil(() => sent.Task.IsCompleted, "the forward is sent");
        disk.Set();
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task While_the_local_disk_does_not_answer_the_secondary_stays_in_sync_and_should_take_over()
    {
        await using Pair pair = await RunningAsync();
        pair.Time.Advance(TimeSpan.FromSeconds(1));
        TaskCompletionSource disk = new();
        pair.PrimaryDisk.Gate = (_, _) => disk.Task;
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        try
        {
            await pair.PassTimeUntil(
                () => pair.Primary.FailoverReason is not null, "the primary reports that another copy should take over");
            pair.Link.Break("the secondary's agent is restarted");
            int before = pair.Arbiter.Reads;
            await pair.PassTimeUntil(() => pair.Arbiter.Reads >= before + 3, "the primary looks whether the other copy has taken over");
            pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
        }
        finally
        {
            disk.SetResult();
        }

        await pair.PassTimeUntil(
            () => write.IsCompleted && pair.Primary.FailoverReason is null, "the disk answers, so the primary degrades");
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_write_in_flight_when_another_forward_fails_is_held_too()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource record = new();
        TaskCompletionSource slow = new();
        pair.Arbiter.Gate = () => record.Task;
        pair.Link.Gate = (_, offset) => offset == 0 ? slow.Task : Task.CompletedTask;
        pair.Link.Fault = (op, offset) => op == "write" && offset == 8192 ? BlockStatus.IoError : BlockStatus.Ok;
        Task<BlockStatus> slowWrite = pair.Primary.WriteAsync(0, Data).AsTask();
        Task<BlockStatus> failing = pair.Primary.WriteAsync(8192, Data).AsTask();
        await Eventually.TrueAsync(() => pair.Link.IsClosed, "the link is given up");
        slow.SetResult();
        await pair.Primary.ShouldHoldAsync(0, 4096, 0x22);
        slowWrite.IsCompleted.ShouldBeFalse();
        record.SetResult();
        (await slowWrite).ShouldBe(BlockStatus.Ok);
        (await failing).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task Without_an_answer_of_the_arbiter_writes_and_reads_are_held_until_there_is_one()
    {
        await using Pair pair = await RunningAsync();
        pair.Arbiter.IsSilent = true;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        int before = pair.Arbiter.Updates;
        await pair.PassTimeUntil(() => pair.Arbiter.Updates >= before + 5, "five tries");
        write.IsCompleted.ShouldBeFalse();
        pair.Primary.ServeState.ShouldBe(ServeState.Suspended);

        // Another node may have been promoted, and have newer content.
        Task<BlockStatus> read = pair.Primary.ReadAsync(4096, new byte[4096].AsMemory()).AsTask();
        read.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => write.IsCompleted && read.IsCompleted, "both are answered");
        (await write).ShouldBe(BlockStatus.Ok);
        (await read).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_retry_detects_an_update_whose_answer_was_lost()
    {
        await using Pair pair = await RunningAsync();
        pair.Arbiter.LosesAnswers = true;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        await Eventually.TrueAsync(() => pair.Arbiter.Record.SecondaryState == SecondaryState.Stale, "recorded, unanswered");
        write.IsCompleted.ShouldBeFalse();
        pair.Arbiter.LosesAnswers = false;
        await pair.PassTimeUntil(() => write.IsCompleted, "the write is answered");
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.History.Count(state => state == SecondaryState.Stale).ShouldBe(1);
    }

    [Fact]
    public async Task A_newer_term_fences_held_and_later_requests_and_reads()
    {
        await using Pair pair = await RunningAsync();
        TaskCompletionSource record = new();
        pair.Arbiter.Gate = () => record.Task;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        Task<BlockStatus> held = pair.Primary.WriteAsync(0, Data).AsTask();
        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Suspended, "suspended");
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        record.SetResult();
        (await held).ShouldBe(BlockStatus.Shutdown);
        pair.Primary.ServeState.ShouldBe(ServeState.Fenced);
        (await pair.Primary.WriteAsync(0, Data)).ShouldBe(BlockStatus.Shutdown);
        (await pair.Primary.ReadAsync(0, new byte[4096].AsMemory())).ShouldBe(BlockStatus.Shutdown);
        (await pair.Primary.FlushAsync()).ShouldBe(BlockStatus.Shutdown);
        (await pair.Primary.WriteZeroesAsync(new(0, 4096))).ShouldBe(BlockStatus.Shutdown);
        (await pair.Primary.GetExtentsAsync(new(0, 4096), [])).ShouldBe(BlockStatus.Shutdown);
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.Primary.CheckpointAsync(One)))
            .Fault.ShouldBe(ReplicationFault.Superseded);
    }

    [Fact]
    public async Task A_primary_that_never_had_a_secondary_stops_when_the_record_names_another_node()
    {
        await using Pair pair = await OpenAsync();
        await pair.Primary.WriteAsync(0, 4096, 0x11);
        VolumeRecord record = pair.Arbiter.Record;
        await pair.Arbiter.TryUpdateAsync(record, record with { Term = record.Term + 1, Primary = SecondaryNode }, CancellationToken.None);
        await pair.PassTimeUntil(() => pair.Primary.ServeState == ServeState.Fenced, "fenced without a call");
        (await pair.Primary.WriteAsync(0, Data)).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task A_primary_and_its_secondary_stop_when_a_third_copy_was_forced_into_service()
    {
        await using Pair pair = await RunningAsync();
        VolumeRecord record = pair.Arbiter.Record;
        await pair.Arbiter.TryUpdateAsync(record, record.TakenOver("third", SecondaryState.Stale, isForced: true), CancellationToken.None);
        await pair.PassTimeUntil(() => pair.Primary.ServeState == ServeState.Fenced, "fenced, although its secondary accepts its writes");
        (await pair.Primary.WriteAsync(0, Data)).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task A_primary_without_a_secondary_continues_while_the_arbiter_is_unreachable_and_keeps_polling()
    {
        await using Pair pair = await RunningAsync();
        await pair.Primary.DetachSecondaryAsync(One);
        pair.Arbiter.IsSilent = true;
        int before = pair.Arbiter.Reads;
        await pair.PassTimeUntil(() => pair.Arbiter.Reads >= before + 5, "five questions");
        await pair.Primary.WriteAsync(0, 4096, 0x22);
        pair.Arbiter.ForcePromotion();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => pair.Primary.ServeState == ServeState.Fenced, "fenced");
    }

    [Fact]
    public async Task A_promoted_secondary_refuses_forwards_and_the_old_primary_ends_fenced()
    {
        await using Pair pair = await RunningAsync();
        await pair.Primary.WriteAsync(0, 4096, 0x11);
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        await pair.Secondary.StopAsync(One.Next(), failover: true, RecoveryPoint.LatestWrite);
        (await pair.Primary.WriteAsync(0, Data)).ShouldBe(BlockStatus.Shutdown);
        pair.Primary.ServeState.ShouldBe(ServeState.Fenced);
        await pair.Secondary.PromotedDisk.ShouldHoldAsync(0, 4096, 0x11);
    }

    [Fact]
    public async Task A_hung_secondary_is_detached_after_the_forward_timeout()
    {
        await using Pair pair = await RunningAsync();
        pair.Link.Gate = (op, _) => op == "write" ? new TaskCompletionSource().Task : Task.CompletedTask;
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        pair.Time.Advance(TimeSpan.FromSeconds(9));
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
        pair.Time.Advance(TimeSpan.FromSeconds(4));
        (await write).ShouldBe(BlockStatus.Ok);
        LatchedError error = pair.Primary.GetError(One).ShouldNotBeNull();
        error.Number.ShouldBe(ReplicationError.Forward);
        error.Message.ShouldContain("has not answered a request");
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_guest_does_not_wait_for_a_secondary_that_hangs_during_its_resync()
    {
        await using Pair pair = await Pair.OpenAsync();
        await pair.Secondary.StartAsync(One, filling: true);
        TaskCompletionSource isCopying = new();
        LoopLink link = pair.NewLink();
        link.Gate = (_, _) =>
        {
            isCopying.TrySetResult();
            return new TaskCompletionSource().Task;
        };
        await pair.Primary.StartAsync(One, link, AttachMode.Full);
        await isCopying.Task;
        Task<BlockStatus> write = pair.Primary.WriteAsync(0, Data).AsTask();
        write.IsCompleted.ShouldBeFalse();
        await pair.PassTimeUntil(() => write.IsCompleted, "the guest's write ends");
        (await write).ShouldBe(BlockStatus.Ok);
        pair.Primary.ServeState.ShouldBe(ServeState.Degraded);
    }

    [Fact]
    public async Task A_lost_link_is_noticed_without_a_write()
    {
        await using Pair pair = await RunningAsync();
        pair.Link.Break("connection reset");
        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Degraded, "the primary is degraded");
        pair.Primary.GetError(One)!.Message.ShouldContain("connection reset");
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task Detaching_records_Stale_latches_no_error_and_a_new_attach_needs_a_copy()
    {
        await using Pair pair = await RunningAsync();
        await pair.Primary.DetachSecondaryAsync(One);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
        pair.Primary.GetError(One).ShouldBeNull();
        await pair.Primary.WriteAsync(0, 4096, 0x33);
        (await Should.ThrowAsync<ReplicationException>(
            async () => await pair.Primary.AttachSecondaryAsync(One, pair.NewLink(), AttachMode.None)))
            .Message.ShouldContain("full resync");
    }

    [Fact]
    public async Task A_flush_waits_for_both_disks_and_degrades_if_the_secondary_fails()
    {
        await using Pair pair = await RunningAsync();
        (await pair.Primary.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (pair.PrimaryDisk.Flushes, pair.SecondaryDisk.Flushes).ShouldBe((1, 1));
        pair.SecondaryDisk.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;
        (await pair.Primary.FlushAsync()).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
        pair.Secondary.GetError(One)!.Number.ShouldBe(ReplicationError.SecondaryDisk);
    }

    [Fact]
    public async Task A_restarted_primary_with_a_secondary_in_sync_holds_everything_until_it_is_attached_or_Stale()
    {
        await using Pair pair = await RunningAsync();
        await pair.Primary.DisposeAsync();
        await using PrimaryReplica again = await pair.OpenPrimaryAsync();
        await again.Confirmed;
        again.ServeState.ShouldBe(ServeState.Waiting);
        Task<BlockStatus> read = again.ReadAsync(0, new byte[4096].AsMemory()).AsTask();
        Task<BlockStatus> write = again.WriteAsync(0, Data).AsTask();
        read.IsCompleted.ShouldBeFalse();
        write.IsCompleted.ShouldBeFalse();
        await pair.PassTimeUntil(() => write.IsCompleted, "gone alone after the attach timeout");
        (await write).ShouldBe(BlockStatus.Ok);
        (await read).ShouldBe(BlockStatus.Ok);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public async Task A_restarted_primary_serves_nothing_before_the_arbiter_confirms_its_term()
    {
        await using Pair pair = await RunningAsync();
        await pair.Primary.DisposeAsync();
        pair.Arbiter.IsSilent = true;
        await using PrimaryReplica again = await pair.OpenPrimaryAsync();
        Task<BlockStatus> read = again.ReadAsync(0, new byte[4096].AsMemory()).AsTask();
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();
        pair.Time.Advance(TimeSpan.FromMinutes(1));
        read.IsCompleted.ShouldBeFalse();
        pair.Arbiter.IsSilent = false;
        await pair.PassTimeUntil(() => read.IsCompleted, "the read is refused");
        (await read).ShouldBe(BlockStatus.Shutdown);
        await Should.ThrowAsync<ReplicationException>(again.Confirmed);
    }
}
