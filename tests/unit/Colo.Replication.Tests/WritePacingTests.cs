using System.Threading.Channels;
using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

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

    [Fact]
    public async Task A_discard_waits_for_the_flush_of_a_buffer_in_the_pool()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, fill: 1, prepare: p => p.Epochs.IsInPool = true);
        pair.Epochs.Hidden.Gate = HoldFlush;

        Task<BlockStatus> discard = pair.Secondary.OpenTarget(Pair.One).WriteZeroesAsync(new(0, DiskBytes)).AsTask();
        long unflushedBytes = pair.Epochs.Hidden.AllocatedBytes;
        flushed.SetResult();

        (await discard).ShouldBeOk();
        unflushedBytes.ShouldBeLessThanOrEqualTo(8 * MiB);
    }

    [Fact]
    public async Task A_secondary_VM_waits_for_the_flush_of_a_buffer_in_the_pool()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, prepare: p => p.Epochs.IsInPool = true);
        pair.Epochs.Active.Gate = HoldFlush;

        Task<BlockStatus>[] writes =
            [.. Enumerable.Range(0, 16).Select(i => pair.Secondary.SecondaryVmDisk.WriteAsync(i * MiB, new byte[MiB]).AsTask())];
        long unflushedBytes = pair.Epochs.Active.AllocatedBytes;
        flushed.SetResult();

        (await Task.WhenAll(writes)).ShouldAllBe(status => status == BlockStatus.Ok);
        unflushedBytes.ShouldBeLessThanOrEqualTo(8 * MiB);
    }

    [Fact]
    public async Task A_failed_background_flush_of_a_buffer_drops_the_checkpoint()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, prepare: p => p.Epochs.IsInPool = true);
        pair.Epochs.Active.Fault = (operation, _) => operation == "flush" ? BlockStatus.IoError : BlockStatus.Ok;

        for (int offset = 0; offset < DiskBytes; offset += MiB)
        {
            await pair.Secondary.SecondaryVmDisk.WriteAsync(offset, new byte[MiB]);
        }

        (await pair.Secondary.SecondaryVmDisk.ReadAsync(0, new byte[512])).ShouldBe(BlockStatus.Shutdown);
        await Eventually.TrueAsync(() => !pair.Secondary.HoldsCheckpoint, "the checkpoint is dropped");
    }

    [Fact]
    public async Task A_commit_flushes_before_it_has_written_everything()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, fill: 1);
        (await pair.Primary.WriteZeroesAsync(new(0, DiskBytes))).ShouldBeOk();
        List<int> committedBytes = [];
        pair.SecondaryDisk.Fault = (operation, _) =>
        {
            committedBytes.AddRange(operation == "flush" ? [pair.SecondaryDisk.Content.Count((byte)1)] : []);
            return BlockStatus.Ok;
        };

        await pair.Secondary.StopAsync(Pair.One.Next(), failover: true, Contracts.RecoveryPoint.LastCheckpoint);
        (await pair.Secondary.PromotedDisk.FlushAsync()).ShouldBeOk();

        committedBytes.Where(bytes => bytes > 0).Distinct().ShouldBe([4 * MiB, 12 * MiB, DiskBytes]);
    }

    [Fact]
    public async Task Large_zero_requests_reach_a_slow_secondary_in_a_few_pieces_at_a_time()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, fill: 1);
        pair.SecondaryDisk.Gate = (_, _) => flushed.Task;
        IClientDevice dying = pair.Primary.OpenClient();

        Task<BlockStatus> first = pair.Primary.WriteZeroesAsync(new(0, 6 * MiB)).AsTask();
        Task<BlockStatus> second = pair.Primary.WriteZeroesAsync(new(6 * MiB, 6 * MiB)).AsTask();
        Task<BlockStatus> third = dying.WriteZeroesAsync(new(12 * MiB, 4 * MiB)).AsTask();
        try
        {
            pair.PrimaryDisk.Content.Count((byte)0).ShouldBe(8 * MiB);
            dying.End();
            (await third).ShouldBe(BlockStatus.Shutdown);
        }
        finally
        {
            flushed.SetResult();
        }

        (await Task.WhenAll(first, second)).ShouldAllBe(status => status == BlockStatus.Ok);
        pair.SecondaryDisk.Content.Count((byte)0).ShouldBe(12 * MiB);
    }

    [Fact]
    public async Task Scattered_zero_requests_wait_for_the_disk()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes);
        pair.PrimaryDisk.Gate = HoldFlush;

        Task<BlockStatus>[] requests =
            [.. Enumerable.Range(0, 500).Select(i => pair.Primary.WriteZeroesAsync(new(i * GapBytes, 512)).AsTask())];
        int admitted = pair.PrimaryDisk.Writes;
        flushed.SetResult();

        (await Task.WhenAll(requests)).ShouldAllBe(status => status == BlockStatus.Ok);
        admitted.ShouldBeLessThanOrEqualTo(128);
    }

    [Theory]
    [InlineData(false, 2 * MiB)]
    [InlineData(true, MiB)]
    public async Task A_quick_flush_widens_the_window_unless_data_was_discarded(bool discards, int expectedBytes)
    {
        FlushWindow window = new(MiB, DiskBytes, TimeSpan.FromDays(1));
        OwnedTasks flushes = new(new Recorder());
        WritePacer pacer = new(window, () => Task.CompletedTask, flushes, TimeProvider.System);

        await pacer.AdmitAsync(new(0, MiB));
        if (discards)
        {
            pacer.NoteDiscard();
        }

        await pacer.AdmitAsync(new(MiB, MiB));
        await flushes.EndAsync();

        window.Bytes.ShouldBe(expectedBytes);
    }

    [Fact]
    public async Task A_writer_that_outruns_the_disk_waits_in_steps_that_are_much_shorter_than_a_flush()
    {
        const int Block = 4096, FlushSteps = 200;
        TimeSpan step = TimeSpan.FromMilliseconds(1);
        FakeTimeProvider time = new();
        Channel<TaskCompletionSource> begun = Channel.CreateUnbounded<TaskCompletionSource>();
        OwnedTasks tasks = new(new Recorder());
        WritePacer pacer = new(new(MiB, MiB, TimeSpan.FromDays(1)), FlushAsync, tasks, time);
        long offset = 0;

        // The first flush shows the speed of the disk.
        Task first = WriteUntilDelayed();
        TaskCompletionSource flush = await begun.Reader.ReadAsync(TestContext.Current.CancellationToken);
        time.Advance(step * FlushSteps);
        flush.SetResult();
        await first;
        long windowBegan = offset;
        Task delay = WriteUntilDelayed();
        flush = await begun.Reader.ReadAsync(TestContext.Current.CancellationToken);
        (int waited, int longest) = (0, 0);
        for (int i = 0; i < FlushSteps; i++)
        {
            time.Advance(step);
            (waited, delay) = delay.IsCompleted ? (0, WriteUntilDelayed()) : (waited + 1, delay);
            longest = Math.Max(longest, waited);
        }

        flush.SetResult();
        await tasks.EndAsync();
        longest.ShouldBeLessThan(FlushSteps / 20);
        (offset - windowBegan).ShouldBeInRange(MiB * 9 / 10, MiB * 11 / 10);

        Task FlushAsync()
        {
            TaskCompletionSource ended = new();
            begun.Writer.TryWrite(ended);
            return ended.Task;
        }

        Task WriteUntilDelayed()
        {
            for (; ; offset += Block)
            {
                if (!pacer.TryAdmit(offset, Block, out Task? wait))
                {
                    return wait;
                }
            }
        }
    }

    [Fact]
    public async Task A_window_that_grew_without_a_secondary_ends_with_the_attach()
    {
        const int Writes = 128;
        await using Pair pair = await Pair.OpenAsync(Writes * MiB);
        byte[] data = new byte[MiB];
        for (int i = 0; i < Writes; i++)
        {
            (await pair.Primary.WriteAsync(i * MiB, data)).ShouldBeOk();
        }

        await pair.Secondary.StartAsync(Pair.One, filling: true);
        await pair.Primary.StartAsync(Pair.One, pair.NewLink(), AttachMode.Full);
        await Eventually.TrueAsync(() => pair.Arbiter.Record.SecondaryState == Contracts.SecondaryState.InSync, "the resync has ended");
        pair.SecondaryDisk.Gate = HoldFlush;
        Task<BlockStatus>[] writes = [.. Enumerable.Range(0, 32).Select(i => pair.Primary.WriteAsync(i * MiB, data).AsTask())];
        int admitted = pair.PrimaryDisk.Writes - Writes;
        flushed.SetResult();

        (await Task.WhenAll(writes)).ShouldAllBe(status => status == BlockStatus.Ok);
        admitted.ShouldBeLessThanOrEqualTo(16);
    }

    [Fact]
    public async Task A_failed_flush_on_a_former_link_does_not_end_the_next_one()
    {
        await using Pair pair = await Pair.OpenAsync(DiskBytes);
        await pair.Secondary.StartAsync(Pair.One, filling: true);
        pair.NewLink().Gate = HoldFlush;
        await pair.Primary.StartAsync(Pair.One, pair.Link, AttachMode.Full);
        int flushes = 0;
        pair.PrimaryDisk.Gate = (operation, _) =>
            operation == "flush" && Interlocked.Increment(ref flushes) == 1 ? flushed.Task : Task.CompletedTask;
        (await pair.Primary.WriteAsync(0, new byte[4 * MiB])).ShouldBeOk();
        (await pair.Primary.WriteAsync(0, new byte[4 * MiB])).ShouldBeOk();
        await Eventually.TrueAsync(() => flushes == 1, "the flush of the first window has begun");
        try
        {
            pair.Link.Break("cut");
            await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Degraded, "the primary is degraded");
            await pair.Primary.AttachSecondaryAsync(Pair.One, pair.NewLink(), AttachMode.Full);
        }
        finally
        {
            flushed.SetResult();
        }

        (await pair.Primary.WriteAsync(0, new byte[MiB])).ShouldBeOk();
        pair.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Theory]
    [InlineData(9, true)]
    [InlineData(11, false)]
    public async Task A_request_gets_ten_seconds_while_the_secondary_answers_others(int seconds, bool staysAttached)
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, prepare: p => p.PeerTimeout = TimeSpan.FromSeconds(3));
        pair.Link.Gate = (operation, offset) => operation == "write" && offset == 0 ? flushed.Task : Task.CompletedTask;
        Task<BlockStatus> queued = pair.Primary.WriteAsync(0, new byte[512]).AsTask();

        for (int i = 0; i < seconds && pair.Primary.ServeState == ServeState.Replicating; i++)
        {
            (await pair.Primary.WriteAsync(MiB, new byte[512])).ShouldBeOk();
            pair.Time.Advance(TimeSpan.FromSeconds(1));
        }

        flushed.SetResult();
        (await queued).ShouldBeOk();
        (pair.Primary.ServeState == ServeState.Replicating).ShouldBe(staysAttached);
    }

    [Fact]
    public void Each_written_page_counts_once()
    {
        DirtyEstimate estimate = new();

        estimate.Add(0, 1);
        estimate.Add(MiB - 1, 1);
        estimate.Add(0, MiB);
        estimate.Add(0, MiB);

        estimate.Total.Bytes.ShouldBe(MiB);
    }

    [Fact]
    public async Task A_hole_is_zeroed_in_one_request()
    {
        await using Pair pair = await Pair.RunningAsync(DiskBytes, prepare: p => p.PrimaryDisk.ReportsHoles = true);

        (await pair.Primary.WriteZeroesAsync(new(0, DiskBytes))).ShouldBeOk();

        pair.SecondaryDisk.Writes.ShouldBe(1);
    }

    private Task HoldFlush(string operation, long offset) => operation == "flush" ? flushed.Task : Task.CompletedTask;

    /// <summary>Returns the first write that has to wait.</summary>
    private async Task<Task<BlockStatus>> WriteUntilHeldAsync(
        Pair pair, MemoryDisk slow, IBlockDevice guest, int writeBytes = MiB, int allowedWrites = 8)
    {
        slow.Gate = HoldFlush;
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
