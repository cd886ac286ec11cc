using Colo.Contracts;
using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

/// <summary>The comparison of both disks, with everything but the replicas in memory.</summary>
public sealed class VerifyTests
{
    private const int BlockBytes = ChecksumDevice.BlockBytes;

    private static readonly Term One = new(1);

    [Fact, Trait("Run", "rare")]
    public async Task Equal_disks_show_no_difference_while_the_guest_writes()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Link.Gate = (_, _) => Random.Shared.Next(4) == 0 ? Task.Delay(1) : Task.CompletedTask;
        await using Writers writers = new(pair.A.Primary, hotBytes: 8 << 20);
        for (int run = 0; run < 5; run++)
        {
            VerifyProgress done = await VerifyAsync(pair, $"run {run}");
            done.State.ShouldBe(VerifyState.Completed, done.Failure);
            done.DifferentBytes.ShouldBe(0, $"run {run}, first at {done.FirstDifference}");
            done.CheckedBytes.ShouldBe(LineagePair.LengthBytes);
        }

        await writers.StopAsync();
        writers.Count.ShouldBeGreaterThan(0);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task Blocks_that_differ_are_copied_from_the_primary_while_the_guest_writes()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(40 << 20, 4096, 0x33);
        pair.B.Disk.Content[(40 << 20) + 17] = 0x34;
        pair.B.Disk.Content[(50 << 20) + 4095] = 1;
        pair.B.Disk.Content[^1] = 1;
        await using Writers writers = new(pair.A.Primary, hotBytes: 8 << 20);
        VerifyProgress done = await VerifyAsync(pair);
        await writers.StopAsync();
        done.State.ShouldBe(VerifyState.Completed, done.Failure);
        done.DifferentBytes.ShouldBe(3 * BlockBytes);
        done.FirstDifference.ShouldBe(40 << 20);
        pair.A.Primary.VerifyDifferentBytes.ShouldBe(3 * BlockBytes);
        pair.ShouldBeEqual();
        (await VerifyAsync(pair, "again")).DifferentBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_block_that_cannot_be_saved_is_not_overwritten()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Content[4096] = 1;
        pair.A.Saved.IsFailing = true;

        VerifyProgress done = await VerifyAsync(pair);

        done.State.ShouldBe(VerifyState.Failed);
        done.Failure.ShouldNotBeNull().ShouldContain("could not save them");
        (pair.B.Disk.Content[4096], pair.A.Primary.UnsavedBytes).ShouldBe(((byte)1, 4096));
    }

    [Fact]
    public async Task Blocks_beyond_the_limit_are_overwritten_only_after_a_choice_has_made_room()
    {
        const int limitBytes = SavedBlocks.MaxBlocks * SavedBlock.BlockBytes;
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Content[..(limitBytes + BlockBytes)].Fill(1);

        (await VerifyAsync(pair)).Failure.ShouldNotBeNull().ShouldContain("64.0 KiB differ and were left as they are");
        pair.B.Disk.Content.IndexOf((byte)1).ShouldBe(limitBytes);

        (await VerifyAsync(pair, VerifyId.New(BlockChoice.Primary))).State.ShouldBe(VerifyState.Completed);
        pair.A.Primary.UnsavedBytes.ShouldBe(BlockBytes);
        (await VerifyAsync(pair, "again")).State.ShouldBe(VerifyState.Completed);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_damaged_or_torn_record_costs_no_other_saved_block()
    {
        MemorySavedBlockFile file = new();
        SavedBlock[] blocks = [.. Enumerable.Range(0, 3).Select(i => SavedBlock.OfDisk(i * 4096, 0, new byte[4096], new byte[4096]))];
        await new SavedBlocks(file).AddAsync(blocks[..2]);
        await file.WriteAsync(100, new byte[] { 1 });
        await file.WriteAsync(2 * SavedBlock.RecordBytes, blocks[2].Record[..100]);

        (await new SavedBlocks(file).AddAsync(blocks[1..])).ShouldBe(BlockStatus.Ok);

        (await new SavedBlocks(file).ReadAllAsync()).Select(block => block.Range.Offset).ShouldBe([4096, 8192]);
    }

    [Fact]
    public async Task Losing_the_secondary_ends_a_verify_and_its_missing_writes_count_as_no_difference()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        TaskCompletionSource reached = new();
        TaskCompletionSource goOn = new();
        pair.B.Disk.Gate = (op, offset) =>
        {
            if (op != "read" || offset < 32 << 20)
            {
                return Task.CompletedTask;
            }

            reached.TrySetResult();
            return goOn.Task;
        };
        await pair.A.Primary.StartVerifyAsync(One, "lost", 0);
        await reached.Task;
        pair.Link.Fault = (op, _) => op == "write" ? BlockStatus.IoError : BlockStatus.Ok;
        await pair.A.Primary.WriteAsync(32 << 20, 4096, 0x44);
        await pair.DegradedAsync(pair.A);
        goOn.SetResult();
        VerifyProgress done = await EndAsync(pair);
        done.State.ShouldBe(VerifyState.Interrupted);
        done.DifferentBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_block_that_cannot_be_repaired_makes_the_secondary_stale_and_the_next_resync_copies_it()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Content[20 << 20] = 1;
        pair.Link.Fault = (op, _) => op is "write" or "zero" ? BlockStatus.IoError : BlockStatus.Ok;
        VerifyProgress done = await VerifyAsync(pair);
        done.State.ShouldNotBe(VerifyState.Completed);
        done.DifferentBytes.ShouldBe(BlockBytes);
        await pair.DegradedAsync(pair.A);
        pair.Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.Stale);

        await pair.SyncAsync(pair.A, pair.B);
        pair.A.Primary.AttachedMode.ShouldBe(AttachMode.Bitmap);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_secondary_that_does_not_answer_a_repair_is_detached_and_the_guest_continues()
    {
        await using LineagePair pair = await LineagePair.RunningAsync(prepare: p => p.PeerTimeout = TimeSpan.FromSeconds(1));
        pair.B.Disk.Content[0] = 1;
        TaskCompletionSource reached = new();
        pair.Link.Gate = (op, _) =>
        {
            if (op == "read")
            {
                return Task.CompletedTask;
            }

            reached.TrySetResult();
            return Task.Delay(Timeout.InfiniteTimeSpan);
        };
        await pair.A.Primary.StartVerifyAsync(One, "hung", 0);
        await reached.Task;
        await pair.A.Primary.WriteAsync(0, 4096, 0x55);
        (await EndAsync(pair)).State.ShouldNotBe(VerifyState.Completed);
        pair.A.Primary.ServeState.ShouldBe(ServeState.Degraded);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_sector_that_one_disk_cannot_read_is_copied_from_the_other_and_the_comparison_continues(bool isPrimary)
    {
        const int sector = 10 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(sector, 4096, 0x33);
        await pair.A.Primary.CheckpointAsync(One);
        MemoryDisk spoiled = (isPrimary ? pair.A : pair.B).Disk;
        SpoilUntilWritten(spoiled, sector);
        pair.B.Disk.Content[sector + 8192] = 1;
        pair.B.Disk.Content[20 << 20] = 1;

        VerifyProgress done = await VerifyAsync(pair);
        done.State.ShouldBe(VerifyState.Completed, done.Failure);
        done.RepairedBytes.ShouldBe(4096);
        done.DifferentBytes.ShouldBe(2 * BlockBytes);
        done.FirstDifference.ShouldBe(sector);
        spoiled.Content[sector + 4095].ShouldBe((byte)0x33, "the repair ends before the verify does");
        pair.ShouldBeEqual();
        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task A_sector_that_the_secondary_does_not_read_in_time_is_repaired_and_the_comparison_continues()
    {
        const int sector = 1 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.PeerTimeout = TimeSpan.FromSeconds(1));
        TaskCompletionSource givenUp = new();
        pair.B.Disk.Content[sector] = pair.B.Disk.Content[2 * sector] = 1;
        pair.B.Disk.Gate = (op, offset) => op == "read" && offset == sector ? givenUp.Task : Task.CompletedTask;

        VerifyProgress done = await VerifyAsync(pair);

        givenUp.SetResult();
        (done.State, done.RepairedBytes, done.DifferentBytes).ShouldBe((VerifyState.Completed, 4096, BlockBytes));
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_sector_that_blocks_the_secondary_until_it_is_detached_is_repaired_by_the_resync()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);
        TaskCompletionSource givenUp = new();
        int reads = 0;
        pair.B.Disk.Content[8 * BlockBytes] = pair.B.Disk.Content[0] = 1;
        pair.B.Disk.Gate = (op, _) => op == "read" && Interlocked.Increment(ref reads) > 0 ? givenUp.Task : Task.CompletedTask;
        await pair.A.Primary.StartVerifyAsync(One, "blocked", 0);
        await Eventually.TrueAsync(
            () =>
            {
                time.Advance(TimeSpan.FromMilliseconds(500));
                return reads > 1;
            },
            "the first read has timed out");

        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        givenUp.SetResult();
        await pair.SyncAsync(pair.A, pair.B);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_wanted_verify_stays_wanted_until_everything_was_compared()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.KillAsync(pair.B, withMachine: true);
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B);
        await pair.B.Lineage.CheckLifeAsync();
        await pair.SyncAsync(pair.A, pair.B);
        IBlockDevice? working = pair.Link.Checksums;
        pair.Link.Checksums = new ChecksumDevice(new MemoryDisk(BlockBytes));

        (await VerifyAsync(pair)).State.ShouldBe(VerifyState.Failed);
        pair.A.Primary.WantsVerify.ShouldBeTrue();

        pair.Link.Checksums = working;
        (await VerifyAsync(pair, "again")).State.ShouldBe(VerifyState.Completed);
        pair.A.Primary.WantsVerify.ShouldBeFalse();
    }

    [Fact]
    public async Task A_failover_to_a_copy_that_lost_power_wants_a_verify_until_one_completes_despite_restarts()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.KillAsync(pair.A);
        await pair.KillAsync(pair.B, withMachine: true);
        pair.B.Epochs = new(LineagePair.LengthBytes);
        await pair.OpenSecondaryAsync(pair.B, filling: false);
        await pair.PromoteAsync(pair.B);
        await pair.B.Primary.DetachSecondaryAsync(pair.B.Primary.Term);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(pair.B, pair.A);
        pair.B.Primary.WantsVerify.ShouldBeTrue();

        await pair.KillAsync(pair.B);
        await pair.OpenPrimaryAsync(pair.B);
        await pair.SyncAsync(pair.B, pair.A, AttachMode.Rejoin);
        pair.B.Primary.WantsVerify.ShouldBeTrue();

        await pair.B.Primary.StartVerifyAsync(pair.B.Primary.Term, "wanted", 0);
        await Eventually.TrueAsync(() => !pair.B.Store.Record.NeedsVerify, "the verify has completed");
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task A_restarted_primary_wants_a_verify_only_if_a_repair_did_not_end(bool repairFails)
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Content[0] = 1;
        pair.A.Disk.Fault = (op, _) =>
            repairFails && op == "read" && pair.A.Primary.VerifyDifferentBytes > 0 ? BlockStatus.IoError : BlockStatus.Ok;
        await VerifyAsync(pair);
        pair.A.Disk.Fault = null;

        await pair.KillAsync(pair.A);
        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B, AttachMode.Rejoin);

        pair.A.Primary.WantsVerify.ShouldBe(repairFails);
    }

    [Fact]
    public async Task A_repair_is_refused_by_a_secondary_that_was_restarted_since_the_attach()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.KillAsync(pair.B);
        await pair.OpenSecondaryAsync(pair.B, starts: false);

        await pair.B.Secondary.OpenTarget(One, isForRepairs: true).WriteAsync(0, 4096, 0x11, BlockStatus.Shutdown);

        pair.B.Lineage.Record.Current.ShouldBe(pair.A.Lineage.Record.Current);
    }

    [Fact]
    public async Task A_block_whose_repair_loses_the_link_is_copied_by_the_resync()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.B.Disk.Content[20 << 20] = 1;
        pair.A.Disk.Gate = (op, _) =>
        {
            if (op == "flush" && pair.A.Primary.VerifyDifferentBytes > 0)
            {
                pair.LoseLink();
            }

            return Task.CompletedTask;
        };

        await pair.A.Primary.StartVerifyAsync(One, "cut", 0);
        await pair.DegradedAsync(pair.A);
        pair.A.Disk.Gate = null;
        await pair.SyncAsync(pair.A, pair.B);

        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_primary_whose_disk_hangs_during_a_repair_asks_for_a_failover()
    {
        FakeTimeProvider time = new();
        await using LineagePair pair = await LineagePair.RunningAsync(p => p.Time = time);
        pair.B.Disk.Content[0] = 1;
        TaskCompletionSource disk = new();
        int reads = 0;
        pair.A.Disk.Gate = (op, offset) => op == "read" && offset == 0 && ++reads > 1 ? disk.Task : Task.CompletedTask;
        await pair.A.Primary.StartVerifyAsync(One, "hung", 0);
        try
        {
            await Eventually.TrueAsync(() => reads > 1, "the block is read under its lock");
            await Eventually.TrueAsync(
                () =>
                {
                    time.Advance(TimeSpan.FromSeconds(1));
                    return pair.A.Primary.FailoverReason is not null;
                },
                "the primary reports its disk");
        }
        finally
        {
            disk.SetResult();
        }
    }

    [Fact]
    public async Task A_sector_that_neither_disk_can_read_is_reported_and_the_comparison_continues()
    {
        const int sector = 10 << 20;
        await using LineagePair pair = await LineagePair.RunningAsync();
        SpoilUntilWritten(pair.A.Disk, sector);
        SpoilUntilWritten(pair.B.Disk, sector);
        pair.B.Disk.Content[20 << 20] = 1;

        VerifyProgress done = await VerifyAsync(pair);
        done.State.ShouldBe(VerifyState.Failed);
        done.Failure.ShouldNotBeNull().ShouldContain($"neither disk can read 4.0 KiB (offset+length: {sector}+4096)");
        done.CheckedBytes.ShouldBe(LineagePair.LengthBytes);
        done.DifferentBytes.ShouldBe(BlockBytes);
        pair.B.Disk.Content[20 << 20].ShouldBe((byte)0);
        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task Losing_the_checksum_connection_ends_a_verify_without_copying_the_disk()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Link.Checksums = new ChecksumDevice(new MemoryDisk(LineagePair.LengthBytes) { Fault = (_, _) => BlockStatus.IoError });
        VerifyProgress done = await VerifyAsync(pair);
        done.State.ShouldBe(VerifyState.Failed);
        done.CheckedBytes.ShouldBe(0);
        done.DifferentBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_secondary_without_checksums_is_reported_as_such()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.Link.Checksums = null;
        VerifyProgress done = await VerifyAsync(pair);
        done.State.ShouldBe(VerifyState.NotSupported);
        pair.A.Primary.ServeState.ShouldBe(ServeState.Replicating);
    }

    [Fact]
    public async Task Only_one_verify_runs_at_a_time_and_its_limit_can_be_changed()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.StartVerifyAsync(One, "slow", 1);
        (await Should.ThrowAsync<ReplicationException>(async () => await pair.A.Primary.StartVerifyAsync(One, "other", 0)))
            .Fault.ShouldBe(ReplicationFault.WrongState);
        pair.A.Primary.VerifyProgress!.State.ShouldBe(VerifyState.Running);
        await pair.A.Primary.StartVerifyAsync(One, "slow", 0);
        VerifyProgress done = await EndAsync(pair);
        (done.Id, done.State).ShouldBe(("slow", VerifyState.Completed));
    }

    [Fact]
    public async Task A_verify_needs_a_secondary_in_sync()
    {
        await using LineagePair pair = await LineagePair.RunningAsync();
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await Should.ThrowAsync<ReplicationException>(async () => await pair.A.Primary.StartVerifyAsync(One, "alone", 0));
    }

    [Fact]
    public async Task A_read_of_checksums_must_be_aligned_and_small()
    {
        MemoryDisk disk = new((3 * BlockBytes) + 4096);
        ChecksumDevice device = new(disk);
        device.LengthBytes.ShouldBe(4 * ChecksumDevice.ChecksumBytes);
        byte[] all = await device.ReadAsync(0, 4 * ChecksumDevice.ChecksumBytes);
        all[..32].ShouldBe(all[32..64]);
        all[96..].ShouldNotBe(all[..32], "the last block is shorter");
        disk.Content[^1] = 1;
        (await device.ReadAsync(96, 32)).ShouldNotBe(all[96..]);

        (await device.ReadAsync(1, new byte[32])).ShouldBe(BlockStatus.InvalidArgument);
        (await device.ReadAsync(0, new byte[33])).ShouldBe(BlockStatus.InvalidArgument);
        (await device.WriteAsync(0, new byte[32])).ShouldBe(BlockStatus.NotPermitted);
        ChecksumDevice large = new(new MemoryDisk(32 * BlockBytes));
        (await large.ReadAsync(0, new byte[ChecksumDevice.MaxReadBytes])).ShouldBe(BlockStatus.Ok);
        (await large.ReadAsync(0, new byte[ChecksumDevice.MaxReadBytes + 32])).ShouldBe(BlockStatus.InvalidArgument);
    }

    private static async Task<VerifyProgress> VerifyAsync(LineagePair pair, string id = "once")
    {
        await pair.A.Primary.StartVerifyAsync(One, id, 0);
        return await EndAsync(pair);
    }

    /// <summary>A sector that has lost its content, as a drive reports it: readable again after a write.</summary>
    private static void SpoilUntilWritten(MemoryDisk disk, int sector)
    {
        disk.Content.Slice(sector, 4096).Fill(0xee);
        disk.Fault = (op, offset) =>
        {
            if (offset != sector || op == "status")
            {
                return BlockStatus.Ok;
            }

            if (op == "read")
            {
                return BlockStatus.IoError;
            }

            disk.Fault = null;
            return BlockStatus.Ok;
        };
    }

    private static async Task<VerifyProgress> EndAsync(LineagePair pair)
    {
        await Eventually.TrueAsync(() => pair.A.Primary.VerifyProgress!.State != VerifyState.Running, "the verify ends");
        return pair.A.Primary.VerifyProgress!;
    }

    /// <summary>Guests that write and zero the same few blocks again and again.</summary>
    private sealed class Writers : IAsyncDisposable
    {
        private readonly CancellationTokenSource stop = new();
        private readonly Task all;
        private long count;

        public Writers(IBlockDevice disk, int hotBytes) =>
            all = Task.WhenAll(Enumerable.Range(1, 4).Select(i => Task.Run(() => WriteAsync(disk, hotBytes, i))));

        public long Count => Interlocked.Read(ref count);

        public async Task StopAsync()
        {
            await stop.CancelAsync();
            await all;
        }

        public async ValueTask DisposeAsync() => await StopAsync();

        private async Task WriteAsync(IBlockDevice disk, int hotBytes, int seed)
        {
            Random random = new(seed);
            byte[] content = new byte[32 << 10];
            while (!stop.IsCancellationRequested)
            {
                // Writes to memory end at once. Without a pause, the writers would keep the pool's threads for themselves.
                await Task.Delay(1);
                int length = random.Next(1, 9) * 4096;
                long offset = random.Next(0, (hotBytes - length) / 512) * 512L;
                random.NextBytes(content.AsSpan(0, length));
                BlockStatus status = random.Next(8) == 0
                    ? await disk.WriteZeroesAsync(new(offset, length))
                    : await disk.WriteAsync(offset, content.AsMemory(0, length));
                status.ShouldBe(BlockStatus.Ok);
                Interlocked.Increment(ref count);
            }
        }
    }
}
