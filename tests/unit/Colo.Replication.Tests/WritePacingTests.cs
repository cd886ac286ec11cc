using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>A guest writes without a flush, and one disk does not finish the flush that the primary has started.</summary>
public sealed class WritePacingTests
{
    private const int MiB = 1 << 20;
    private const int DiskBytes = 16 * MiB;
    private const int GapBytes = 16 << 10;

    private readonly TaskCompletionSource flushed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    [Theory]
    [InlineData(MiB, 8)]
    [InlineData(512, 128)]
    public async Task A_burst_waits_for_the_disk_of_the_secondary(int writeBytes, int allowedWrites)
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes);

        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.SecondaryDisk, pair.Primary, writeBytes, allowedWrites);
        flushed.SetResult();

        (await held).ShouldBeOk();
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task The_flush_of_a_window_may_exceed_the_peer_timeout()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, prepare: p => p.PeerTimeout = TimeSpan.FromMilliseconds(100));
        int flushes = pair.PrimaryDisk.Flushes;
        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.SecondaryDisk, pair.Primary);
        await Eventually.TrueAsync(() => pair.PrimaryDisk.Flushes > flushes, "both flushes have begun");

        pair.Time.Advance(5 * pair.PeerTimeout);
        flushed.SetResult();

        (await held).ShouldBeOk();
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task A_burst_waits_for_the_disk_of_a_degraded_primary()
    {
        await using Pair pair = await Pair.OpenAsync(DiskBytes);

        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.PrimaryDisk, pair.Primary);
        flushed.SetResult();

        (await held).ShouldBeOk();
    }

    [Fact]
    public async Task A_waiting_write_never_begins_after_its_connection_has_ended()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes);
        IClientDevice guest = pair.Primary.OpenClient();
        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.PrimaryDisk, guest);

        guest.End();
        flushed.SetResult();

        (await held).ShouldBe(BlockStatus.Shutdown);
        pair.PrimaryDisk.Writes.ShouldBe(8);
    }

    [Fact]
    public async Task A_waiting_write_ends_when_the_primary_is_fenced_although_its_disk_hangs()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes);
        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.PrimaryDisk, pair.Primary);

        await Should.ThrowAsync<ReplicationException>(() => pair.Primary.DetachSecondaryAsync(new Term(2)).AsTask());
        try
        {
            (await held.WaitAsync(Eventually.Bound)).ShouldBe(BlockStatus.Shutdown);
        }
        finally
        {
            flushed.SetResult();
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(4096)]
    [InlineData(-4096)]
    public async Task Small_writes_that_the_page_cache_merges_do_not_allow_more_scattered_ones(int strideBytes)
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes);
        for (int i = 0; i < 500; i++)
        {
            (await pair.Primary.WriteAsync((DiskBytes / 2) + (i * strideBytes), new byte[4096])).ShouldBeOk();
        }

        Task<BlockStatus> held = await WriteUntilHeldAsync(pair, pair.PrimaryDisk, pair.Primary, 512, allowedWrites: 127);
        flushed.SetResult();

        (await held).ShouldBeOk();
    }

    /// <summary>Returns the first write that has to wait.</summary>
    private async Task<Task<BlockStatus>> WriteUntilHeldAsync(
        Pair pair, MemoryDisk slow, IBlockDevice guest, int writeBytes = MiB, int allowedWrites = 8)
    {
        slow.Gate = (operation, _) => operation == "flush" ? flushed.Task : Task.CompletedTask;
        int before = pair.PrimaryDisk.Writes;
        byte[] data = new byte[writeBytes];
        for (int i = 0; i < allowedWrites; i++)
        {
            (await guest.WriteAsync(i * (writeBytes + GapBytes), data)).ShouldBeOk();
        }

        Task<BlockStatus> held = guest.WriteAsync(0, data).AsTask();
        int admitted = pair.PrimaryDisk.Writes - before;
        if (admitted != allowedWrites)
        {
            // Otherwise the failed test could not close the primary.
            flushed.SetResult();
        }

        admitted.ShouldBe(allowedWrites);
        return held;
    }
}
