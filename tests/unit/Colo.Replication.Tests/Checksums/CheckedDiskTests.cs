using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Replication.Tests.Checksums.CheckedPool;

namespace Colo.Replication.Tests.Checksums;

public sealed class CheckedDiskTests
{
    private const int At = 5 * Block;

    [Fact]
    public void Each_flipped_bit_changes_the_checksum()
    {
        byte[] block = new byte[Block];
        for (int bit = 0; bit < 8 * Block; bit++)
        {
            block[bit / 8] = (byte)(1 << (bit % 8));
            BlockSum.Of(block).ShouldNotBe(BlockSum.OfZeroes);
            block[bit / 8] = 0;
        }
    }

    /// <summary>The value is part of the file format. It was computed bit by bit from the polynomial.</summary>
    [Fact]
    public void The_checksum_of_a_known_block_stays() =>
        BlockSum.Of([.. Enumerable.Range(0, Block).Select(i => (byte)(i % 251))]).Bits.ShouldBe(0x3dfb3733u);

    [Theory]
    [InlineData("flipped")]
    [InlineData("zeroed")]
    [InlineData("misplaced")]
    public async Task A_damaged_block_fails_its_reads_also_after_a_power_loss_until_it_is_written_whole(string damage)
    {
        await using CheckedPool pool = await CreateAsync();
        byte[] wrong = damage == "zeroed" ? new byte[Block]
            : damage == "misplaced" ? pool.Content[..Block]
            : pool.Content[At..(At + Block)];
        wrong[7] ^= (byte)(damage == "flipped" ? 4 : 0);
        wrong.CopyTo(pool.Pool.Disk.Cache, At);
        pool.Pool.Disk.Flush();

        List<BlockExtent> extents = [];
        await pool.Disk.GetExtentsAsync(new(At, Block), extents);
        extents.ShouldBe([new(new(At, Block), ExtentKind.Data)]);
        (await pool.ReadAsync(At + 512, 512)).ShouldBe(BlockStatus.IoError);
        (await pool.ReadAsync(0, 1 << 20)).ShouldBe(BlockStatus.IoError);
        (await pool.ReadAsync(At + Block)).ShouldBe(BlockStatus.Ok);

        (await pool.Disk.WriteAsync(At, new byte[512])).ShouldBe(BlockStatus.Ok);
        await pool.CrashAsync(new(1));
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);
        await pool.CoverAsync();
        await pool.ReopenAsync();
        pool.Disk.Report().Damaged.ShouldBe([new DiskRange { OffsetBytes = At, LengthBytes = Block }]);

        (await pool.Disk.WriteAsync(At, pool.Content.AsMemory(0, Block))).ShouldBe(BlockStatus.Ok);
        await pool.CrashAsync(new(2));
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.Ok);
        pool.Disk.Report().DamagedBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_write_to_a_part_of_a_block_does_not_cover_up_damage_in_the_rest()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Flip(At + 4000);
        await pool.Disk.WriteAsync(At - 512, new byte[1024]);
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);

        (await pool.ReadAsync(At - Block)).ShouldBe(BlockStatus.Ok);
        pool.Flip(At - Block);
        (await pool.ReadAsync(At - Block)).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task Only_the_right_content_restores_a_block_and_the_repair_is_counted_for_good()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Flip(At);
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);

        await pool.Disk.RestoreAsync(new(At, Block), pool.Content.AsMemory(0, Block));
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);

        await pool.Disk.RestoreAsync(new(0, 1 << 20), pool.Content.AsMemory(0, 1 << 20));
        await pool.ReopenAsync();
        pool.Pool.Disk.Durable.ShouldBe(pool.Content);
        pool.Disk.Report().ShouldBe(new ChecksumReport { CoveredBytes = DiskBytes, RepairedBlocks = 1 });
    }

    [Fact]
    public async Task A_block_that_another_copy_has_lost_keeps_its_bytes_and_is_no_fault_of_this_disk()
    {
        await using CheckedPool pool = await CreateAsync(isCovered: false);
        (await pool.Disk.WriteAsync(At, new byte[Block], RequestFlags.MarksDamage)).ShouldBe(BlockStatus.Ok);
        await pool.CrashAsync(new(1));
        await pool.CoverAsync();
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);
        pool.Pool.Disk.Cache.ShouldBe(pool.Content);

        await pool.Disk.WriteZeroesAsync(new(At, Block));
        pool.Disk.Report().ShouldBe(new ChecksumReport { CoveredBytes = DiskBytes });
    }

    [Theory]
    [InlineData("header")]
    [InlineData("entry")]
    [InlineData("misplaced page")]
    [InlineData("unreadable page")]
    [InlineData("truncated")]
    [InlineData("deleted")]
    [InlineData("older agent")]
    public async Task Damage_of_the_checksums_fails_no_read_and_they_come_back(string damage)
    {
        await using CheckedPool pool = await CreateAsync();
        await pool.ReopenAsync(damage switch
        {
            "header" => () => Flip(pool.Sums!, 100),
            "entry" => () => Flip(pool.Sums!, Block + 20),
            "misplaced page" => () => Array.Copy(pool.Sums!.Cache, 2 * Block, pool.Sums.Cache, Block, Block),
            "unreadable page" => () => pool.Sums!.Unreadable = new(Block, 1),
            "truncated" => () => pool.Sums = new(pool.Sums!.Cache[..Block]),
            "deleted" => () => pool.Sums = null,
            _ => () => (pool.HasChecksums, pool.Pool.Disk.Cache[At]) = (false, 0),
        });

        (await pool.ReadAsync(0, DiskBytes)).ShouldBe(BlockStatus.Ok);
        pool.Disk.Report().CoveredBytes.ShouldBeLessThan(DiskBytes);
        await pool.CoverAsync();
        pool.Flip(At);
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task A_file_that_cannot_be_written_fails_no_request_and_is_not_trusted_later()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Flip(0);
        (await pool.ReadAsync(0)).ShouldBe(BlockStatus.IoError);
        pool.Sums!.Unwritable = new(0, Block);
        (await pool.Disk.WriteAsync(At, pool.Content.AsMemory(0, Block))).ShouldBe(BlockStatus.Ok);
        pool.Disk.Report().CoveredBytes.ShouldBe(0);
        (await pool.ReadAsync(0)).ShouldBe(BlockStatus.IoError);

        await pool.CrashAsync();
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_full_pool_that_stores_no_mark_leaves_every_block_checked()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Pool.IsFull = true;
        foreach (int bad in new[] { 5 << 20, 6 << 20 })
        {
            pool.Flip(bad);
            (await pool.ReadAsync(bad)).ShouldBe(BlockStatus.IoError);
            (await pool.ReadAsync(bad)).ShouldBe(BlockStatus.IoError);
            (await pool.Disk.WriteAsync(bad, pool.Content.AsMemory(bad, Block))).ShouldBe(BlockStatus.Ok);
        }

        pool.Disk.Report().ShouldBe(new ChecksumReport { CoveredBytes = DiskBytes, RepairedBlocks = 2 });
    }

    [Fact]
    public async Task Content_that_matches_counts_although_the_disk_rejects_it()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Flip(At);
        pool.Pool.Disk.Unwritable = new(At, Block);
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);
        (await pool.Disk.RestoreAsync(new(At, Block), pool.Content.AsMemory(At, Block))).ShouldBeTrue();
    }

    [Fact]
    public async Task A_crash_uncovers_only_the_extents_that_were_written_lately()
    {
        await using CheckedPool pool = await CreateAsync();
        await pool.Disk.WriteAsync(At, new byte[Block]);
        await pool.CrashAsync(new(1));
        pool.Disk.Report().CoveredBytes.ShouldBe(DiskBytes - ActivityLog.MinExtentBytes);

        pool.Flip(DiskBytes - 1);
        (await pool.ReadAsync(DiskBytes - Block)).ShouldBe(BlockStatus.IoError);

        pool.Flip(0);
        await pool.CoverAsync();
        pool.Disk.Report().RevisedSince.ShouldNotBeNull();
    }

    [Fact]
    public async Task The_death_of_the_process_uncovers_only_the_blocks_that_were_written_lately()
    {
        await using CheckedPool pool = await CreateAsync();
        await pool.Disk.WriteAsync(0, new byte[Block]);
        pool.Tick();
        await Eventually.TrueAsync(() => pool.JournalRanges == 0, "the first write is settled");

        // The miss of another extent stores the header with the new stamp.
        await pool.Disk.WriteAsync(DiskBytes - Block, new byte[Block]);
        await pool.Disk.WriteAsync(2 * Block, new byte[Block]);
        pool.Flip(0);
        await pool.CrashAsync();
        await pool.CrashAsync();

        (await pool.ReadAsync(Block, DiskBytes - Block)).ShouldBe(BlockStatus.Ok);
        await pool.CoverAsync();
        (await pool.ReadAsync(0)).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task Only_data_that_never_had_a_checksum_is_a_gap()
    {
        await using CheckedPool pool = await CreateAsync(isCovered: false);
        await pool.ReopenAsync();
        pool.Disk.ChecksAllData.ShouldBeFalse();

        await pool.CoverAsync();
        await pool.ReopenAsync();
        await pool.Disk.WriteAsync(At, new byte[Block]);
        await pool.CrashAsync(new(1));
        pool.Disk.ChecksAllData.ShouldBeTrue();
    }

    [Fact]
    public async Task A_disk_that_has_grown_keeps_its_checksums()
    {
        await using CheckedPool pool = await CreateAsync();
        await pool.ReopenAsync(() => pool.Pool.Disk.Grow(2 * DiskBytes));
        await pool.Disk.WriteAsync(DiskBytes, pool.Content);
        pool.Flip(At);
        (await pool.ReadAsync(At)).ShouldBe(BlockStatus.IoError);
        pool.Disk.Report().CoveredBytes.ShouldBe(2 * DiskBytes);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task No_crash_at_any_point_causes_a_false_alarm(int seed)
    {
        Random random = new(seed);
        await using CheckedPool pool = await CreateAsync();
        for (int round = 0; round < 12; round++)
        {
            pool.Pool.ChangesLeft = random.Next(60);
            for (int step = 0; step < 30; step++)
            {
                await (random.Next(6) switch
                {
                    0 => Task.Run(pool.Tick, TestContext.Current.CancellationToken),
                    1 => pool.Disk.FlushAsync().AsTask(),
                    _ => ChangeAsync(pool, random),
                });
            }

            await pool.CrashAsync(random.Next(3) == 0 ? null : random, keepsJournal: random.Next(2) == 0);
            (await pool.ReadAsync(0, DiskBytes)).ShouldBe(BlockStatus.Ok, $"round {round}");
            await (random.Next(2) == 0 ? pool.CoverAsync() : Task.CompletedTask);
        }
    }

    [Fact]
    public async Task Overlapping_reads_and_writes_cause_no_false_alarm()
    {
        await using CheckedPool pool = await CreateAsync();
        await Task.WhenAll(Enumerable.Range(0, 4).Select(seed => Task.Run(async () =>
        {
            Random random = new(seed);
            for (int step = 0; step < 500; step++)
            {
                BlockRange read = RangeOf(random);
                (await ChangeAsync(pool, random)).ShouldBe(BlockStatus.Ok);
                (await pool.ReadAsync(read.Offset, (int)read.Length)).ShouldBe(BlockStatus.Ok);
            }
        })));

        await pool.ReopenAsync();
        (await pool.ReadAsync(0, DiskBytes)).ShouldBe(BlockStatus.Ok);
        pool.Disk.Report().ShouldBe(new ChecksumReport { CoveredBytes = DiskBytes });
    }

    [Fact]
    public async Task A_repair_heals_the_snapshots_that_share_the_block()
    {
        await using CheckedPool pool = await CreateAsync();
        LayeredDisk layers = await CutAsync(pool);
        IBlockDevice snapshot = await layers.OpenSnapshotAsync(SnapshotIdentity.IdOf(1));
        byte[] read = new byte[1 << 20];
        pool.Flip(At);
        pool.Flip(At - Block);
        (await snapshot.ReadAsync(0, read)).ShouldBe(BlockStatus.IoError);

        // Both are in one grain.
        await layers.WriteAsync(At, pool.Content.AsMemory(At, Block));
        await layers.WriteAsync(At - Block, pool.Content.AsMemory(At - Block, Block));
        await layers.WriteAsync(At + Block, new byte[Block], RequestFlags.MarksDamage);
        (await layers.ReadAsync(At + Block, new byte[Block])).ShouldBe(BlockStatus.IoError);
        (await snapshot.ReadAsync(0, read)).ShouldBe(BlockStatus.Ok);
        read.ShouldBe(pool.Content[..read.Length]);
    }

    [Fact]
    public async Task A_deferred_write_to_a_block_that_is_damaged_later_blocks_neither_a_flush_nor_the_cure()
    {
        await using CheckedPool pool = await CreateAsync();
        pool.Disk.MayLoseChecksum = _ => false;
        LayeredDisk layers = await CutAsync(pool);
        (await layers.WriteAsync(At, new byte[512])).ShouldBe(BlockStatus.Ok);
        pool.Flip(At + 4000);

        (await layers.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await layers.WriteAsync(At, new byte[512])).ShouldBe(BlockStatus.IoError);
        (await layers.WriteAsync(At, new byte[Block])).ShouldBe(BlockStatus.Ok);
        (await layers.ReadAsync(At, new byte[Block])).ShouldBe(BlockStatus.Ok);
    }

    private static async Task<LayeredDisk> CutAsync(CheckedPool pool)
    {
        LayeredDisk layers = await LayeredDisk.OpenAsync(pool.Disk, pool.Pool, pool.Pool, TimeProvider.System);
        string id = SnapshotIdentity.IdOf(1);
        await layers.PrepareAsync(new() { Id = id, Owner = "owner", TimeUnixMilliseconds = 1, SizeBytes = DiskBytes });
        layers.TrySwitch(id).ShouldBeTrue();
        await layers.CompleteAsync(id);
        return layers;
    }

    /// <summary>Near the borders of the pages and extents.</summary>
    private static BlockRange RangeOf(Random random)
    {
        int unit = random.Next(2) == 0 ? 512 : Block;
        return new((random.Next(3) << 22) + (random.Next(-8, 8) * unit) is > 0 and var offset ? offset : 0, random.Next(1, 12) * unit);
    }

    private static async Task<BlockStatus> ChangeAsync(CheckedPool pool, Random random)
    {
        BlockRange range = RangeOf(random);
        return await (random.Next(4) == 0
            ? pool.Disk.WriteZeroesAsync(range)
            : pool.Disk.WriteAsync(range.Offset, pool.Content.AsMemory(random.Next(1 << 20), (int)range.Length)));
    }
}
