using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>A restarted primary copies its hot extents from the secondary. That must never replace newer data.</summary>
public sealed class RecopyTests
{
    [Fact]
    public async Task A_primary_does_not_degrade_in_the_middle_of_a_rejoin()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        TaskCompletionSource announced = new();
        Task attach = pair.AttachAsync(
            pair.A, pair.B, AttachMode.Rejoin, link => link.Gate = (op, _) => op == "announce" ? announced.Task : Task.CompletedTask);
        await Eventually.TrueAsync(() => pair.Link.Log.Contains("announce"), "the primary has decided what to copy");

        // The attach timeout takes the same path.
        Task detach = pair.A.Primary.DetachSecondaryAsync(new(1)).AsTask();
        pair.A.Primary.ServeState.ShouldBe(ServeState.Waiting);

        announced.SetResult();
        await Task.WhenAll(attach, detach);
        pair.A.Primary.ServeState.ShouldBe(ServeState.Degraded);
    }

    [Fact]
    public async Task Nothing_is_copied_from_a_secondary_that_lost_a_write()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        pair.B.Disk.Content[..4096].Clear();
        pair.B.Disk.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);
        await pair.DegradedAsync(pair.A);

        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
    }

    [Fact]
    public async Task The_repair_of_a_failed_write_leaves_the_holes_of_its_extent_alone()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.A.Disk.ReportsHoles = true;
        int writes = 0;
        pair.A.Disk.Fault = (op, _) => op == "write" && writes++ == 0 ? BlockStatus.IoError : BlockStatus.Ok;

        (await pair.A.Primary.WriteAsync(0, Enumerable.Repeat((byte)0x41, 4096).ToArray())).ShouldBe(BlockStatus.IoError);
        await Eventually.TrueAsync(() => pair.A.Primary.HasAllContent, "the extent is repaired");

        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
        writes.ShouldBe(2, "the failed write and its repair");
    }

    [Fact]
    public async Task The_repair_of_zeroes_that_found_the_pool_full_lasts_until_they_are_written()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.A.Disk.ReportsHoles = true;
        int writes = 0;
        pair.A.Disk.Fault = (op, _) => op == "write" && writes++ < 2 ? BlockStatus.NoSpace : BlockStatus.Ok;

        (await pair.A.Primary.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.NoSpace);
        await Eventually.TrueAsync(() => pair.A.Primary.HasAllContent, "the block is repaired");

        writes.ShouldBe(3, "the guest's write, a failed repair and a successful one");
    }

    [Fact]
    public async Task A_primary_whose_own_flush_fails_keeps_the_secondary_attached()
    {
        await using LineagePair pair = await RestartedAfterWriteAsync();
        pair.A.Disk.Fault = (op, _) => op == "flush" ? BlockStatus.IoError : BlockStatus.Ok;

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);

        (await pair.A.Primary.ResyncCompletion).ShouldBeFalse();
        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task A_power_loss_before_the_recopy_is_recognized_although_the_activity_log_is_empty()
    {
        await using LineagePair pair = await RestartedAndLostWriteAsync();

        pair.A.Lineage.Record.MayMissWrites.ShouldBeTrue();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task After_a_crash_in_a_flush_a_bad_sector_of_the_secondary_is_repaired_unless_the_primary_lost_power(bool losesPower)
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.A.Lineage.NoteInterruptedFlushAsync();
        await pair.KillAsync(pair.A, withMachine: losesPower);
        await pair.OpenPrimaryAsync(pair.A);
        bool isRewritten = false;
        pair.B.Disk.Fault = (op, offset) =>
        {
            isRewritten |= op == "write" && offset == 0;
            return op == "read" && offset == 0 && !isRewritten ? BlockStatus.IoError : BlockStatus.Ok;
        };

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);

        (await pair.A.Primary.ResyncCompletion, isRewritten).ShouldBe((!losesPower, !losesPower));
    }

    [Fact]
    public async Task A_recopy_repairs_a_bad_sector_that_the_checkpoint_of_the_secondary_still_needs()
    {
        const int Bad = 1 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.KillAsync(pair.A, withMachine: false);
        await pair.OpenPrimaryAsync(pair.A);
        bool isRewritten = false;
        pair.B.Disk.Fault = (op, offset) =>
        {
            isRewritten |= op != "read" && offset == Bad;
            return op == "read" && offset == Bad && !isRewritten ? BlockStatus.IoError : BlockStatus.Ok;
        };

        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);

        (await pair.A.Primary.ResyncCompletion, isRewritten, pair.B.Secondary.HoldsCheckpoint).ShouldBe((true, true, true));
    }

    [Fact]
    public async Task A_snapshot_of_the_secondary_from_during_a_recopy_is_outdated_afterwards()
    {
        await using LineagePair pair = await RestartedAndLostWriteAsync();
        TaskCompletionSource read = new();
        await pair.AttachAsync(
            pair.A, pair.B, AttachMode.Rejoin, link => link.Gate = (op, _) => op == "read" ? read.Task : Task.CompletedTask);
        long ofSnapshot = pair.B.Lineage.Record.SyncPoint;

        read.SetResult();
        await pair.A.Primary.ResyncCompletion;

        pair.A.Lineage.Record.PeerSyncPoint.ShouldBeGreaterThan(ofSnapshot);
    }

    [Fact]
    public async Task A_flush_succeeds_only_when_the_lost_writes_are_on_both_disks_again()
    {
        await using LineagePair pair = await RestartedAndLostWriteAsync();
        TaskCompletionSource read = new();
        await pair.AttachAsync(
            pair.A, pair.B, AttachMode.Rejoin, link => link.Gate = (op, _) => op == "read" ? read.Task : Task.CompletedTask);

        Task<BlockStatus> flush = pair.A.Primary.OpenClient().FlushAsync().AsTask();
        await pair.A.Primary.FlushAsync();
        flush.IsCompleted.ShouldBeFalse();

        read.SetResult();
        (await flush).ShouldBe(BlockStatus.Ok);
        pair.A.Disk.Content.ShouldHold(0, 4096, 0x41);
    }

    [Fact]
    public async Task A_lost_block_is_not_read_locally_after_its_copy_was_interrupted()
    {
        await using LineagePair pair = await RestartedAndLostWriteAsync();
        await pair.AttachAsync(
            pair.A, pair.B, AttachMode.Rejoin, link => link.Fault = (op, _) => op == "flush" ? BlockStatus.Shutdown : BlockStatus.Ok);
        await pair.A.Primary.ResyncCompletion;

        Task<BlockStatus> read = pair.A.Primary.ReadAsync(0, new byte[4096]).AsTask();
        pair.Arbiter.TryPromoteSecondary().ShouldBeTrue();

        (await read).ShouldBe(BlockStatus.Shutdown);
    }

    [Fact]
    public async Task Nothing_is_read_from_a_secondary_under_resync_when_the_local_disk_fails()
    {
        const long Offset = 32 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.DetachSecondaryAsync(new(1));
        await pair.A.Primary.WriteAsync(Offset, 4096, 0x41);
        pair.A.Disk.Fault = (op, _) => op is "read" or "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto);

        (await pair.A.Primary.WriteAsync(Offset, new byte[512])).ShouldBe(BlockStatus.IoError);
        pair.A.Disk.Fault = null;

        await pair.A.Primary.ShouldHoldAsync(Offset + 512, 512, 0x41);
        await pair.SyncAsync(pair.A, pair.B);
        pair.B.Disk.Content.ShouldHold(Offset, 4096, 0x41);
    }

    private static async Task<LineagePair> RestartedAndLostWriteAsync()
    {
        LineagePair pair = await RestartedAfterWriteAsync();
        await pair.KillAsync(pair.A, withMachine: true);
        pair.A.Disk.Content[..4096].Clear();
        await pair.OpenPrimaryAsync(pair.A);
        return pair;
    }

    private static async Task<LineagePair> RestartedAfterWriteAsync()
    {
        LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        await pair.KillAsync(pair.A);
        await pair.OpenPrimaryAsync(pair.A);
        return pair;
    }
}
