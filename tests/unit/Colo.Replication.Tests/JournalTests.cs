using Colo.Blocks;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Replication.Tests;

/// <summary>After one fault, a repair reads what was written lately. In case of doubt it reads all hot extents.</summary>
public sealed class JournalTests
{
    private const int Block = 4096;
    private const int Extent = ActivityLog.MinExtentBytes;
    private const int Extents = (int)(LineagePair.LengthBytes / Extent);

    private readonly FakeTimeProvider time = new();

    [Fact]
    public async Task A_restarted_primary_fetches_only_its_last_writes()
    {
        await using LineagePair pair = await AllHotAsync();
        await pair.A.Primary.WriteAsync(Extent + (2 * Block), Block, 0x22);

        await pair.KillAsync(pair.A);
        pair.A.Disk.Content.Slice(Extent + (2 * Block), Block).Clear();
        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B);

        (pair.A.Primary.ResyncProgress!.Mode, pair.A.Primary.ResyncProgress.TotalBytes).ShouldBe((AttachMode.Recopy, Block));
        pair.ShouldBeEqual();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_former_primary_gets_only_the_last_writes(bool lostPower)
    {
        await using LineagePair pair = await AllHotAsync();
        await LeaveOnPrimaryOnlyAsync(pair, Extent + (2 * Block), lostPower);

        await pair.PromoteAsync(pair.B);
        await pair.B.Primary.DetachSecondaryAsync(pair.B.Primary.Term);
        await pair.B.Primary.WriteAsync(5 * Extent, Block, 0x44);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(pair.B, pair.A);

        pair.B.Primary.ResyncProgress!.TotalBytes.ShouldBe(2 * Block);
        pair.ShouldBeEqual();
    }

    [Theory]
    [InlineData(false, Block)]
    [InlineData(true, LineagePair.LengthBytes)]
    public async Task A_primary_that_lost_power_takes_the_journal_of_a_secondary_that_kept_running(bool isRestarted, long repairedBytes)
    {
        await using LineagePair pair = await AllHotAsync();
        await LeaveOnPrimaryOnlyAsync(pair, Extent + (2 * Block), lostPower: true);
        if (isRestarted)
        {
            await pair.KillAsync(pair.B);
            await pair.OpenSecondaryAsync(pair.B);
        }

        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B);

        pair.A.Primary.ResyncProgress!.TotalBytes.ShouldBe(repairedBytes);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_former_primary_that_has_served_alone_gets_all_its_own_changes()
    {
        await using LineagePair pair = await AllHotAsync();
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.A.Primary.WriteAsync(Extent + (2 * Block), Block, 0x22);
        await pair.KillAsync(pair.A);

        await pair.PromoteAsync(pair.B, forced: true);
        await pair.OpenSecondaryAsync(pair.A);
        await pair.SyncAsync(pair.B, pair.A);

        pair.ShouldBeEqual();
    }

    [Theory]
    [InlineData(RequestFlags.None, "write")]
    [InlineData(RequestFlags.ForceUnitAccess, "intent")]
    public async Task A_write_that_the_secondary_has_not_confirmed_reaches_the_disk_only_after_the_record_says_Stale(
        RequestFlags flags, string lostRequest)
    {
        await using LineagePair pair = await AllHotAsync();
        pair.Arbiter.IsSilent = true;
        pair.Link.Fault = (op, _) => op == lostRequest ? BlockStatus.IoError : BlockStatus.Ok;

        Task<BlockStatus> write = pair.A.Primary.WriteAsync(2 * Block, Enumerable.Repeat((byte)0x22, Block).ToArray(), flags).AsTask();
        await Eventually.TrueAsync(() => pair.A.Primary.ServeState == ServeState.Suspended, "suspended");
        pair.A.Disk.Content.ShouldHold(2 * Block, Block, 0);
        pair.Arbiter.IsSilent = false;
        await Eventually.TrueAsync(() => Advance() && write.IsCompleted, "the write ends");

        (await write).ShouldBe(BlockStatus.Ok);
        pair.A.Disk.Content.ShouldHold(2 * Block, Block, 0x22);

        bool Advance()
        {
            time.Advance(TimeSpan.FromMilliseconds(100));
            return true;
        }
    }

    [Fact]
    public async Task The_secondary_keeps_a_write_for_as_long_as_it_is_in_flight_on_the_primary()
    {
        await using LineagePair pair = await AllHotAsync();
        TaskCompletionSource begun = new(), released = new();
        pair.A.Disk.Gate = (op, _) => op == "write" && begun.TrySetResult() ? released.Task : Task.CompletedTask;
        Task write = pair.A.Primary.WriteAsync(2 * Block, Block, 0x22);
        await begun.Task;

        await SettleAsync(pair, times: 4);
        IReadOnlyList<BlockRange>? during = pair.B.Lineage.Report().Journal;
        released.SetResult();
        await write;
        await SettleAsync(pair, times: 2);

        during.ShouldBe([new(2 * Block, Block)]);
        pair.B.Lineage.Report().Journal.ShouldNotBeNull().ShouldBeEmpty();
    }

    [Fact]
    public async Task Sync_points_without_a_flush_do_not_shorten_the_journal_of_the_secondary()
    {
        await using LineagePair pair = await AllHotAsync();
        await pair.A.Primary.WriteAsync(2 * Block, Block, 0x22);

        await pair.A.Primary.TryEndWritesAsync(Timeout.InfiniteTimeSpan);
        await pair.A.Primary.TryEndWritesAsync(Timeout.InfiniteTimeSpan);

        pair.B.Lineage.Report().Journal.ShouldBe([new(2 * Block, Block)]);
    }

    [Fact]
    public async Task A_secondary_that_lost_power_gets_only_what_it_had_not_flushed()
    {
        await using LineagePair pair = await AllHotAsync();
        await WriteEachExtentAsync(pair, 0x22, at: 2 * Block);

        await CutPowerOfSecondaryAsync(pair);

        pair.A.Primary.ResyncProgress!.TotalBytes.ShouldBe(Extents * Block);
        pair.ShouldBeEqual();
    }

    [Fact]
    public async Task A_write_that_is_in_flight_during_a_flush_stays_in_the_journal()
    {
        await using LineagePair pair = await AllHotAsync();
        TaskCompletionSource sent = new(), released = new();
        pair.Link.Gate = (op, _) => op == "write" && sent.TrySetResult() ? released.Task : Task.CompletedTask;
        Task write = pair.A.Primary.WriteAsync(2 * Block, Block, 0x22);
        await sent.Task;
        await SettleAsync(pair);
        released.SetResult();
        await write;

        await CutPowerOfSecondaryAsync(pair);

        pair.A.Primary.ResyncProgress!.TotalBytes.ShouldBe(Block);
    }

    /// <summary>The other process may have been an older agent, which leaves the journal as it is.</summary>
    [Fact]
    public async Task A_journal_is_ignored_once_another_process_has_written()
    {
        await using LineagePair pair = await AllHotAsync();
        MemoryJournal old = ((MemoryJournal)pair.A.Store.Journal!).Copy();
        JournalOwner owner = new(pair.A.Life, pair.A.Lineage.Record.Current);
        await pair.KillAsync(pair.A);
        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B);
        await pair.A.Primary.WriteAsync(0, Block, 0x22);

        await pair.KillAsync(pair.A);
        pair.A.Store.Journal!.Replace(owner, [.. old.Read(owner).ShouldNotBeNull()]);
        await pair.OpenPrimaryAsync(pair.A);
        await pair.SyncAsync(pair.A, pair.B);

        pair.A.Primary.ResyncProgress!.TotalBytes.ShouldBe(Extent);
    }

    [Fact]
    public void A_full_journal_names_the_whole_disk_until_a_later_mark_is_dropped()
    {
        WriteJournal journal = new(store: null, LineagePair.LengthBytes);
        long before = journal.Mark();
        for (int i = 0; i <= WriteJournal.MaxRanges; i++)
        {
            journal.Add(new(i % 2 * 2 * Block, Block));
        }

        journal.DropBefore(before);
        journal.Narrow([1]).ShouldBe([new(Extent, Extent)]);
        long after = journal.Mark();
        journal.Add(new(Extent - 1, 2));
        journal.DropBefore(after);
        journal.Narrow([1]).ShouldBe([new(Extent, Block)]);
    }

    [Fact]
    public void A_sequential_writer_needs_few_ranges()
    {
        MemoryJournal store = new();
        WriteJournal journal = new(store, LineagePair.LengthBytes);
        journal.StoreFor(new("life", default));
        foreach (BlockRange write in new BlockRange(0, LineagePair.LengthBytes).Split(Block))
        {
            journal.Add(write);
        }

        IReadOnlyList<BlockRange> stored = store.Read(new("life", default)).ShouldNotBeNull();
        stored.Count.ShouldBeLessThan(Extents * Extent / Block / 32);
        BlockRange.Join(stored).ShouldBe([new(0, LineagePair.LengthBytes)]);
    }

    private static async Task WriteEachExtentAsync(LineagePair pair, byte value, int at)
    {
        for (int i = 0; i < Extents; i++)
        {
            await pair.A.Primary.WriteAsync((i * Extent) + at, Block, value);
        }
    }

    private static async Task CutPowerOfSecondaryAsync(LineagePair pair)
    {
        pair.LoseLink();
        await pair.DegradedAsync(pair.A);
        await pair.KillAsync(pair.B, withMachine: true);
        pair.B.Device.LoseUnflushed(new Random(1));
        await pair.OpenSecondaryAsync(pair.B);
        await pair.SyncAsync(pair.A, pair.B);
    }

    /// <summary>Flushes both disks and stores a sync point, but leaves the extents hot.</summary>
    private static async Task SettleAsync(LineagePair pair, int times = 1)
    {
        for (int i = 0; i < times; i++)
        {
            (await ((IActivityOwner)pair.A.Primary).SettleAsync([Extents - 1])).ShouldNotBeEmpty();
        }
    }

    /// <summary>Kills the primary when a commit is on its own disk, and the secondary has only got its intent.</summary>
    private static async Task LeaveOnPrimaryOnlyAsync(LineagePair pair, int at, bool lostPower)
    {
        pair.Link.Gate = (op, _) => op == "write" ? new TaskCompletionSource().Task : Task.CompletedTask;
        byte[] data = [.. Enumerable.Repeat((byte)0x33, Block)];
        Task<BlockStatus> commit = pair.A.Primary.WriteAsync(at, data, RequestFlags.ForceUnitAccess).AsTask();
        await Eventually.TrueAsync(() => pair.A.Disk.Content[at] == 0x33, "the commit is on the primary's disk");
        await pair.KillAsync(pair.A, lostPower);
        (await commit).ShouldBe(BlockStatus.Shutdown);
    }

    /// <summary>The clock stands still, so that no extent cools.</summary>
    private async Task<LineagePair> AllHotAsync()
    {
        LineagePair pair = await LineagePair.RunningAsync(
            pair => (pair.Time, pair.A.Store) = (time, new() { Journal = new MemoryJournal() }));
        await WriteEachExtentAsync(pair, 0x11, at: 0);
        await SettleAsync(pair, times: 3);
        pair.A.Store.Activity.Count.ShouldBe(Extents);
        return pair;
    }
}
