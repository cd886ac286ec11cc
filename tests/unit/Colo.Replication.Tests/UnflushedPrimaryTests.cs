using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>
/// The primary loses power, and with it unflushed data that the secondary has. The next resync must still make both equal.
/// </summary>
public sealed class UnflushedPrimaryTests
{
    [Fact]
    public async Task Blocks_that_a_resync_copied_from_the_page_cache_are_equal_after_a_power_loss()
    {
        const long Written = 44 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        await LoseSecondaryAsync(pair);
        for (long offset = 0; offset < Written; offset += 1 << 20)
        {
            await pair.A.Primary.WriteAsync(offset, 1 << 20, 0x41);
        }

        await EmptyActivityLogAsync(pair);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Gate = (op, offset) =>
            op == "write" && offset >= 40 << 20 ? Task.Delay(Timeout.InfiniteTimeSpan) : Task.CompletedTask);
        await Eventually.TrueAsync(() => pair.A.Lineage.DirtyBytes < Written, "the resync has saved its progress");
        await LoseSecondaryAsync(pair);

        await CutPowerAndResyncAsync(pair);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task Writes_that_were_unflushed_when_the_secondary_left_survive_a_power_loss()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x41);
        await LoseSecondaryAsync(pair);
        await EmptyActivityLogAsync(pair);

        await CutPowerAndResyncAsync(pair);

        pair.ShouldBeEqual();
        pair.A.Disk.Content[..(1 << 20)].IndexOfAnyExcept((byte)0x41).ShouldBe(-1);
    }

    [Fact]
    public async Task A_write_during_an_attach_stays_marked_after_its_extent_has_left_the_log()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await LoseSecondaryAsync(pair);
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x41);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Auto, link => link.Gate = (op, _) => op switch
        {
            "announce" => pair.A.Primary.WriteAsync(48 << 20, 4096, 0x42),
            "write" => Task.Delay(Timeout.InfiniteTimeSpan),
            _ => Task.CompletedTask,
        });
        await pair.A.Lineage.Activity.CoolAsync(pair.A.Primary);
        await pair.A.Lineage.Activity.CoolAsync(pair.A.Primary);

        await CutPowerAndResyncAsync(pair);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_flush_after_a_power_loss_does_not_wait_for_the_rate_limit()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 1 << 20, 0x41);
        await pair.KillAsync(pair.A, withMachine: true);
        PrimaryReplica primary = await pair.OpenPrimaryAsync(pair.A);
        primary.ResyncSettings = new() { MaxBytesPerSecond = 1 };
        await pair.AttachAsync(pair.A, pair.B, AttachMode.Rejoin);
        await Eventually.TrueAsync(() => primary.ResyncProgress?.DoneBytes >= 4 * (64 << 10), "every worker pauses");

        Task<BlockStatus> flush = primary.OpenClient().FlushAsync().AsTask();

        (await flush.WaitAsync(Tool.DefaultTimeout)).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_secondary_needs_a_verify_only_if_it_lost_power()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await LoseSecondaryAsync(pair);
        await pair.SyncAsync(pair.A, pair.B);
        pair.A.Primary.WantsVerify.ShouldBeFalse();

        pair.B.Life = "after a reboot";
        await LoseSecondaryAsync(pair);
        await pair.B.Lineage.CheckLifeAsync();
        await pair.SyncAsync(pair.A, pair.B);

        pair.A.Primary.WantsVerify.ShouldBeTrue();
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_bad_sector_of_the_secondary_does_not_block_the_repair_after_a_failed_write(bool keepsCheckpoint)
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Fault = (op, offset) => op == "read" && offset == 1 << 20 ? BlockStatus.IoError : BlockStatus.Ok;
        pair.B.Secondary.KeepsCheckpoint = keepsCheckpoint;
        await pair.A.Primary.CheckpointAsync(pair.A.Primary.Term);
        pair.A.Disk.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        (await pair.A.Primary.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.IoError);
        pair.A.Disk.Fault = null;

        await Eventually.TrueAsync(() => pair.A.Primary.HasAllContent, "the repair has ended");

        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
        pair.ShouldBeEqual();
    }

    private static async Task LoseSecondaryAsync(LineagePair pair)
    {
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.KillAsync(pair.B);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B);
    }

    /// <summary>A restart of the process empties the log without a flush of the disk, as 20 idle seconds do.</summary>
    private static async Task EmptyActivityLogAsync(LineagePair pair)
    {
        await pair.KillAsync(pair.A);
        await pair.OpenPrimaryAsync(pair.A);
    }

    private static async Task CutPowerAndResyncAsync(LineagePair pair)
    {
        await pair.KillAsync(pair.A, withMachine: true);
        pair.A.Device.LoseUnflushed(new Random(1));
        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B);
    }
}
