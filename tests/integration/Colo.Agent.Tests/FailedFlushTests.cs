using Colo.Agent.Tests.Fronts;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>A disk recovers from a failed flush. Earlier writes are not trusted, and the replica serves again without a
/// restart of its agent.</summary>
public class FailedFlushTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_disk_failed_a_flush_says_that_it_cannot_serve_until_it_is_prepared_again()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("flush");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        Func<Task> heal = await pair.DiskOfA!.FailFlushesAsync();
        ToolResult refused = await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 34 0 64k", "flush");
        (refused.Output + refused.Error).ShouldContain("Input/output error");
        await heal();
        VolumeStatus lost = await pair.A.StatusAsync(uid);
        lost.State.ShouldBe(ReplicaState.Faulted);
        lost.Fault.ShouldContain("a flush failed");
        (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Running, "the other copy has everything");

        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        await Eventually.TrueAsync(
            async () => await pair.A.StatusAsync(uid) is { State: ReplicaState.Running, Connected: true, Suspended: false },
            "a has joined b again");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "1M", "1M");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_copy_whose_flush_failed_during_a_resync_reopens_its_files_and_is_resynced_when_the_disk_recovers()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        const string uid = "filled";
        PrepareRequest slow = Request(uid, 1, Role.Primary);
        slow.Settings = ResyncLimit(1 << 20);
        pair.CreateRecord(uid);
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(slow);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x21, "0", "4M");
        await StartAndAttachAsync(pair, uid, wait: false);
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Resync is { DoneBytes: > 0 }, "b is being filled");
        Func<Task> heal = await pair.DiskOfB!.FailFlushesAsync();
        await Eventually.TrueAsync(
            async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Faulted, "b has closed its files and cannot store that yet");
        await heal();

        // As the control plane does for a faulted copy.
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
        await StartAndAttachAsync(pair, uid, wait: true);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x23, "1M", "1M");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_pool_on_which_every_fsync_of_a_file_fails_is_reported_as_failing_and_has_no_candidate()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("probe");
        CheckPromotionRequest candidate = new() { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LatestWrite };
        await pair.B.Client.CheckPromotionAsync(candidate);
        await pair.DiskOfB!.FailFileFlushesAsync();
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.CheckPromotionAsync(candidate));
        refused.Status.Detail.ShouldContain("fsync failed");
        await Eventually.TrueAsync(
            async () => (await pair.B.Client.StatusAsync(new StatusRequest())).Node.Pools.Single() is { Healthy: false } pool
                && pool.Message.Contains("fsync failed"),
            "b reports its pool as failing");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_failed_flush_of_one_volume_also_repairs_the_unflushed_writes_of_another_volume_in_that_pool()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        (string flushing, string other) = (await pair.CreateAsync("flushing"), await pair.CreateAsync("other"));
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(other));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await ZeroFirstBlockAsync(pair.A.DiskPath(other));
        int failures = 1;
        pair.DiskOfA!.FailFlushesOf("disk.raw", () => Interlocked.Exchange(ref failures, 0) == 1);
        await Guest.IoAsync(pair.A.GuestUri(flushing), "write 0 4k", "flush");

        (await pair.A.StatusAsync(other)).Fault.ShouldContain("a flush failed");
        await guest.ShouldHoldAsync(0x11);
        await pair.A.Client.PrepareAsync(Request(other, 1, Role.Primary));
        (await Guest.IoAsync(pair.A.GuestUri(other), "write 1M 4k", "flush")).ExitCode.ShouldBe(0, "nothing is lost");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(other), 0x11, "0", "4k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_that_dies_in_a_flush_gets_its_unflushed_writes_again()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("killed");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await pair.B.KillInFlushAsync(uid);
        await ZeroFirstBlockAsync(pair.B.DiskPath(uid));
        (await guest.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);

        await pair.B.StartAsync();
        await StartAndAttachAsync(pair, uid, wait: true);

        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restarted_primary_copies_nothing_from_a_secondary_that_died_in_a_flush()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--peer-timeout", "1m");
        string uid = await pair.CreateAsync("both");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await pair.A.KillAsync();
        await pair.B.KillInFlushAsync(uid);
        await ZeroFirstBlockAsync(pair.B.DiskPath(uid));

        await pair.B.StartAsync();
        await pair.A.StartAsync();

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        await StartAndAttachAsync(pair, uid, wait: true);
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x11, "0", "4k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_died_in_a_flush_says_so_and_may_take_over_again_before_its_recopy()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--takeover-timeout", "5m");
        string uid = await pair.CreateAsync("doubt");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await pair.A.KillInFlushAsync(uid);
        await pair.B.KillAsync();

        await pair.A.StartAsync();

        await Eventually.TrueAsync(
            async () => await pair.A.StatusAsync(uid) is { State: ReplicaState.Faulted, InterruptedFlush: true }, "a waits for b");
        await pair.A.Client.CheckPromotionAsync(
            new() { Volume = Ref(uid, 3), RecoveryPoint = RecoveryPoint.LatestWrite });
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_candidate_that_died_in_a_flush_after_its_check_is_promoted_only_after_another_check()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--takeover-timeout", "5m");
        string uid = await pair.CreateAsync("candidate");
        long term = pair.RecordTakeover(uid, SecondaryState.InSync);
        await pair.B.KillInFlushAsync(uid);
        await pair.B.StartAsync();
        StopRequest promote = new() { Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite };

        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.StopAsync(promote));

        refused.Status.Detail.ShouldContain("died in a flush");
        (await pair.B.StatusAsync(uid)).InterruptedFlush.ShouldBeTrue();
        await pair.B.Client.CheckPromotionAsync(new() { Volume = promote.Volume, RecoveryPoint = promote.RecoveryPoint });
        await pair.B.Client.StopAsync(promote);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_file_system_that_turns_read_only_returns_the_error_that_is_held_for_a_failover()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("aborted");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        pair.DiskOfA!.TurnReadOnly();

        (await guest.FillAsync(0x12)).ShouldBe(BlockStatus.IoError);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_verify_that_meets_a_lost_write_keeps_the_good_copy_and_the_guest_reads_from_that()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("lost");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");

        // After a failed writeback, reads return the older content, and only the next flush reports an error.
        await ZeroFirstBlockAsync(pair.A.DiskPath(uid));
        await pair.DiskOfA!.FailFileFlushesAsync();
        await pair.A.Client.VerifyAsync(new VerifyRequest { Volume = Ref(uid, 1), Id = "first" });
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Verify.State != VerifyState.Running, "the verify ends");

        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x11, "0", "64k");
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_flush_failed_leaves_a_restarted_secondary_in_sync()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--takeover-timeout", "5m");
        string uid = await pair.CreateAsync("kept");
        Func<Task> heal = await pair.DiskOfA!.FailFlushesAsync();
        await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 34 0 64k", "flush");
        await heal();

        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => !(await pair.A.StatusAsync(uid)).Connected, "a notices the loss");
        await pair.B.StartAsync();

        (await pair.A.StatusAsync(uid)).Suspended.ShouldBeTrue();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_flush_failed_gets_its_writes_back_from_a_restarted_secondary_without_a_control_plane()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync("--takeover-timeout", "0", "--peer-timeout", "1m");
        string uid = await pair.CreateAsync("back");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await LoseWriteAsync(pair, uid);

        await pair.B.KillAsync();
        await pair.B.StartAsync();
        await Eventually.TrueAsync(
            async () => await pair.A.StatusAsync(uid) is { State: ReplicaState.Running, Connected: true }, "a has joined b again");

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        (await Guest.IoAsync(pair.A.GuestUri(uid), "flush")).ExitCode.ShouldBe(0, "nothing is lost");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_write_that_a_degraded_primary_lost_fails_one_flush_of_the_guest_after_the_disk_is_reopened(bool agentDies)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("reported");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await LoseWriteAsync(pair, uid);

        if (agentDies)
        {
            await pair.A.KillAsync();
            await pair.A.StartAsync();
        }

        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));

        (await Guest.IoAsync(pair.A.GuestUri(uid), "write 1M 4k", "flush")).ExitCode.ShouldBe(1);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x12, "0", "4k");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_guest_that_follows_a_reopened_primary_still_gets_the_error_for_a_lost_write()
    {
        // Only an agent that can reach peers keeps its guests while the primary is reopened.
        await using AgentPair pair = await StartOnFaultyDisksAsync("--peer-address", "unused=127.0.0.1:1");
        string uid = await pair.CreateAsync("followed");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        await LoseWriteAsync(pair, uid);

        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));

        await guest.ShouldHoldAsync(0);
        (await guest.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.IoError);
        (await guest.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_guest_sees_no_error_of_the_primarys_disk_if_a_failover_follows()
    {
        int portOfB = LoopbackPort.FindFree();
        await using AgentPair pair = await StartOnFaultyDisksAsync("--peer-address", $"b=127.0.0.1:{portOfB}");
        await using DelayingRelay toB = new(pair.B.ReplicationAddress, portOfB);
        string uid = await pair.CreateAsync("cured");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync(pair.A.GuestUri(uid));
        (await guest.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await pair.DiskOfA!.FailFlushesAsync();

        Task<BlockStatus> flush = guest.FlushAsync().BoundedAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Fault.Contains("a flush failed"), "the flush has failed");
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, pair.RecordTakeover(uid)), Failover = true });

        (await flush).ShouldBe(BlockStatus.Ok);
        await guest.ShouldHoldAsync(0x11);
    }

    [Theory, InlineData(false), InlineData(true), Trait("Run", "rare")]
    public async Task A_buffer_that_fails_a_flush_is_no_checkpoint_after_a_restart(bool isKilled)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        const string uid = "buffer";
        await CreateWithBufferInPoolAsync(pair, uid);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.KillAsync();

        // The flush at the close fails, or the one at the open.
        Action heal = pair.DiskOfB!.FailFlushesOf("hidden-", () => true);
        await (isKilled ? pair.B.KillAsync() : pair.B.TerminateAsync());
        if (!isKilled)
        {
            heal();
        }

        await pair.B.StartAsync();

        await Eventually.TrueAsync(async () => !(await pair.B.StatusAsync(uid)).Opening, "b has opened its replica");
        (await pair.B.StatusAsync(uid)).HoldsCheckpoint.ShouldBeFalse();
    }

    [Theory, InlineData(Replication.EpochPhase.Replicating, false), InlineData(Replication.EpochPhase.Committing, true)]
    [Trait("Run", "rare")]
    public async Task After_a_failed_flush_of_a_buffer_only_a_commit_opens_it_again(Replication.EpochPhase phase, bool isOpened)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        using TempDirectory notes = new(onTmpfs: true);
        Volumes.EpochStore store = StoreInPool(pair, notes);
        Replication.EpochOverlays buffers = await store.PrepareAsync(7);
        await store.CommitAsync(new(7, phase));
        await FailFlushAndCloseAsync(pair, store, buffers);

        Replication.EpochOverlays? opened = await StoreInPool(pair, notes).OpenAsync(7);

        await (opened is null ? default : store.DiscardAsync(opened));
        (opened is not null).ShouldBe(isOpened);
        Directory.GetFiles(notes.Path).ShouldBeEmpty();
    }

    [Theory, InlineData(false), InlineData(true), Trait("Run", "rare")]
    public async Task An_unreadable_buffer_that_is_unused_or_lost_does_not_prevent_a_growth(bool isInUse)
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        using TempDirectory notes = new(onTmpfs: true);
        Volumes.EpochStore store = StoreInPool(pair, notes);
        Replication.EpochOverlays buffers = await store.PrepareAsync(7);
        await store.CommitAsync(new(7, isInUse ? Replication.EpochPhase.Replicating : Replication.EpochPhase.Viewless));
        await FailFlushAndCloseAsync(pair, store, buffers);
        pair.DiskOfB!.BreakFilesNamed("active-");
        Volumes.EpochStore larger = StoreInPool(pair, notes, lengthBytes: 2 << 20);

        larger.Grow();

        (await larger.OpenAsync(7)).ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_promotion_that_loses_its_checkpoint_at_the_last_flush_can_still_serve_the_latest_write()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        const string uid = "late";
        await CreateWithBufferInPoolAsync(pair, uid);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "64k");
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);

        string state = Path.Combine(pair.DiskOfB!.Below, uid, "replica.state");
        Action heal = pair.DiskOfB.FailFlushesOf("hidden-", () => File.ReadAllText(state).Contains("\"promoting\": true"));
        StopRequest promote = new() { Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LastCheckpoint };
        await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.StopAsync(promote));
        heal();

        RpcException refused = await Should.ThrowAsync<RpcException>(
            async () => await pair.B.Client.PrepareAsync(Request(uid, term, Role.Primary, RecoveryPoint.LastCheckpoint)));
        refused.Status.Detail.ShouldContain("Only LatestWrite is available");
        await pair.B.Client.PrepareAsync(Request(uid, term, Role.Primary, RecoveryPoint.LatestWrite));
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x11, "0", "64k");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("rm")]
    [InlineData("truncate --size=1M")]
    public async Task A_secondary_whose_disk_file_was_destroyed_is_not_promoted_and_becomes_stale(string command)
    {
        await using AgentPair pair = await StartAsync();
        string uid = await pair.CreateAsync("deleted");
        (await Tool.BashAsync($"{command} '{pair.B.DiskPath(uid)}'")).EnsureSuccess();

        CheckPromotionRequest candidate = new() { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LatestWrite };
        await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.CheckPromotionAsync(candidate));
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    /// <summary>The disk of a loses its first block. The error goes to a FUA write elsewhere, so no flush of a guest has seen it.</summary>
    private static async Task LoseWriteAsync(AgentPair pair, string uid)
    {
        Func<Task> heal = await pair.DiskOfA!.FailFileFlushesAsync();
        await Tool.RunAsync(
            "/usr/bin/python3", "-m", "nbd", "-u", pair.A.GuestUri(uid), "-c", "h.pwrite(bytes(512), 65536, nbd.CMD_FLAG_FUA)");
        await heal();
        (await pair.A.StatusAsync(uid)).Fault.ShouldContain("disk.raw: a flush failed");
        await ZeroFirstBlockAsync(pair.A.DiskPath(uid));
    }

    private static async Task ZeroFirstBlockAsync(string disk) =>
        (await Tool.RunAsync("dd", "if=/dev/zero", $"of={disk}", "bs=4k", "count=1", "conv=notrunc")).EnsureSuccess();

    private static Volumes.EpochStore StoreInPool(AgentPair pair, TempDirectory notes, long lengthBytes = 1 << 20) =>
        new(Path.Combine(pair.B.PoolDirectory, "buffer"), "disk.raw", lengthBytes) { NoteDirectory = notes.Path };

    private static async Task FailFlushAndCloseAsync(AgentPair pair, Volumes.EpochStore store, Replication.EpochOverlays buffers)
    {
        Action heal = pair.DiskOfB!.FailFlushesOf("active-", () => true);
        (await store.TryFlushAsync(buffers)).ShouldBeFalse();
        heal();
        await buffers.Hidden.DisposeAsync();
        await buffers.Active.DisposeAsync();
    }

    private static async Task CreateWithBufferInPoolAsync(AgentPair pair, string uid)
    {
        PrepareRequest onDisk = Request(uid, 1, Role.Secondary, RecoveryPoint.LastCheckpoint);
        onDisk.Settings = """{"buffer": {"medium": "Disk"}}""";
        pair.CreateRecord(uid);
        await pair.B.Client.PrepareAsync(onDisk);
        await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary, RecoveryPoint.LastCheckpoint));
        await StartAndAttachAsync(pair, uid, wait: true);
    }

    private static async Task StartAndAttachAsync(AgentPair pair, string uid, bool wait)
    {
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        await pair.A.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Wait = wait });
    }
}
