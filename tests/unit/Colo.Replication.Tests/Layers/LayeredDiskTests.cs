using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests.Layers;

public sealed class LayeredDiskTests
{
    /// <summary>The last grain is partial.</summary>
    private const int Length = (40 * Grain) + 4096;

    private readonly Random random = new(1);
    private readonly byte[] first = new Random(2).RandomBytes(Length);

    [Fact]
    public async Task A_few_small_first_writes_cause_no_flush_and_survive_the_process()
    {
        VolatilePool pool = new(first);
        LayeredDisk disk = await pool.OpenAsync();
        await disk.CutAsync(1);
        (int flushes, byte[] latest) = (pool.Flushes, [.. first]);

        for (int at = Length - 4096; at >= Length - (16 * Grain); at -= Grain)
        {
            byte[] data = random.RandomBytes(4096);
            data.CopyTo(latest, at);
            await disk.PutAsync(at, data);
        }

        pool.Flushes.ShouldBe(flushes);
        await using LayeredDisk next = await pool.RestartAsync(disk);
        (await next.ReadAllAsync()).ShouldBe(latest);
        await next.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task Many_small_first_writes_flush_the_layer_before_the_log_is_full()
    {
        VolatilePool pool = new(first);
        await using LayeredDisk disk = await pool.OpenAsync();
        await disk.CutAsync(1);
        int flushes = pool.Flushes;

        for (int at = Length - 4096; at >= Length - (100 * 4096); at -= 4096)
        {
            await disk.PutAsync(at, random.RandomBytes(4096));
        }

        await Eventually.TrueAsync(() => pool.Flushes > flushes, "the layer is flushed");
        await disk.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task Writes_that_change_no_byte_take_no_space()
    {
        byte[] content = [.. first[..(8 * Grain)], .. new byte[8 * Grain]];
        await using LayeredDisk disk = await new VolatilePool(content).OpenAsync();
        await disk.CutAsync(1);

        await disk.PutAsync(0, content);
        (await disk.WriteZeroesAsync(new(8 * Grain, 8 * Grain))).ShouldBe(BlockStatus.Ok);

        (await disk.ChangesAsync(Id(1), otherId: null)).CountSet.ShouldBe(0);
    }

    [Fact]
    public async Task A_full_pool_fails_the_write_and_keeps_the_snapshot()
    {
        VolatilePool pool = new(first);
        await using LayeredDisk disk = await pool.OpenAsync();
        await disk.CutAsync(1);
        pool.IsFull = true;

        (await disk.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.NoSpace);

        (await disk.FlushAsync()).ShouldBe(BlockStatus.Ok);
        (await disk.ReadAllAsync()).ShouldBe(first);
        await disk.RemoveAsync(Id(1));
        await disk.ShouldBeMaintainedAsync();
        await disk.PutAsync(0, new byte[4096]);
        pool.Files.ShouldBeEmpty();
    }

    [Fact]
    public async Task A_snapshot_keeps_its_size_when_the_disk_grows()
    {
        VolatilePool pool = new(first);
        LayeredDisk small = await pool.OpenAsync();
        await small.CutAsync(1);
        pool.Disk.Grow(2 * Length);
        await using LayeredDisk disk = await pool.RestartAsync(small);

        await disk.PutAsync(Length - 8192, random.RandomBytes(8 * Grain));
        await disk.CutAsync(2);

        await disk.ShouldHoldAsync(Id(1), first);
        (await disk.ChangesAsync(Id(2), Id(1))).IsAllSet(new(Length - 8192, 8 * Grain)).ShouldBeTrue();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_fetched_snapshot_fits_between_two_others(bool hasCommon)
    {
        await using LayeredDisk source = await new VolatilePool(first).OpenAsync(), copy = await new VolatilePool(first).OpenAsync();
        await Task.WhenAll(source.CutAsync(1), copy.CutAsync(1));
        await source.PutAsync(0, random.RandomBytes(4 * Grain));
        SnapshotIdentity missed = await source.CutAsync(2);
        byte[] second = (await source.ReadAllAsync())!;

        // The first grains are as in the oldest snapshot again, so the copy's layer of that one lacks them.
        byte[] third = [.. first[..(2 * Grain)], .. random.RandomBytes(Length - (2 * Grain))];
        await Task.WhenAll(source.PutAsync(0, third), copy.PutAsync(0, third));
        await Task.WhenAll(source.CutAsync(3), copy.CutAsync(3));
        await copy.FetchAsync(missed, hasCommon ? Id(3) : null, source);

        await copy.ShouldHoldAsync(Id(1), first);
        await copy.ShouldHoldAsync(Id(2), second);
        await copy.ShouldHoldAsync(Id(3), third);
    }

    [Fact]
    public async Task An_unreadable_grain_does_not_stop_a_write_and_is_repaired_from_the_other_copy()
    {
        VolatilePool pool = new(first);
        await using LayeredDisk source = await new VolatilePool(first).OpenAsync(), disk = await pool.OpenAsync();
        SnapshotIdentity snapshot = await source.CutAsync(1);
        await disk.CutAsync(1);
        pool.Disk.Unreadable = new(Grain, 512);

        await disk.PutAsync(Grain, new byte[4096]);

        disk.List().Single().Damaged.ShouldBeTrue();
        (await disk.ReadSnapshotAsync(Id(1))).ShouldBeNull();
        await disk.FetchAsync(snapshot, commonId: null, source);
        disk.List().Single().Damaged.ShouldBeFalse();
        await disk.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task A_missing_layer_costs_its_snapshot_and_the_older_ones()
    {
        VolatilePool pool = new(first);
        LayeredDisk former = await pool.OpenAsync();
        for (int number = 1; number <= 3; number++)
        {
            await former.CutAsync(number);
        }

        pool.Files.Remove(Id(2));
        await using LayeredDisk disk = await pool.RestartAsync(former);
        await disk.ShouldBeMaintainedAsync();

        pool.Layers.Select(layer => layer.Id).ShouldBe([Id(3)]);
        await disk.ShouldHoldAsync(Id(3), first);
    }

    [Fact]
    public async Task Readers_and_merges_beside_writers_see_no_change()
    {
        await using LayeredDisk disk = await new VolatilePool(first).OpenAsync();
        await disk.CutAsync(1);
        for (int number = 2; number < 40; number++)
        {
            await disk.CutAsync(number);
            Task[] writers = [.. Enumerable.Range(0, 4).Select(part => Task.Run(() => WriteAsync(part, new(number + part))))];
            await Task.WhenAll([.. writers, disk.RemoveAsync(Id(number)), Task.Run(() => disk.ShouldHoldAsync(Id(1), first))]);
            await disk.ShouldBeMaintainedAsync();
        }

        await disk.ShouldHoldAsync(Id(1), first);

        // All writers share every grain.
        async Task WriteAsync(int part, Random own)
        {
            await disk.PutAsync((own.Next(40) * Grain) + (part * 4096), own.RandomBytes(4096));
            (await disk.FlushAsync()).ShouldBe(BlockStatus.Ok);
        }
    }

    [Fact]
    public async Task A_damaged_layer_never_reads_wrong_bytes()
    {
        int refused = 0;
        for (int round = 0; round < 400; round++)
        {
            VolatilePool pool = new(first);
            LayeredDisk former = await pool.OpenAsync();
            await former.CutAsync(1);
            await former.PutAsync(0, random.RandomBytes(6 * Grain));
            await former.DisposeAsync();
            Damage(pool.Files[Id(1)].Cache);

            await using LayeredDisk disk = await pool.OpenAsync();
            byte[]? read = disk.List().Count == 0 ? null : await disk.ReadSnapshotAsync(Id(1));

            (read is null || read.AsSpan().SequenceEqual(first)).ShouldBeTrue($"round {round}");
            refused += read is null ? 1 : 0;
            await disk.PutAsync(0, new byte[Length]);
        }

        refused.ShouldBeGreaterThan(100);

        void Damage(byte[] file)
        {
            int at = random.Next(4) switch
            {
                0 => (random.Next(2) * LayerLayout.HeaderSlotBytes) + random.Next(44),
                1 => LayerLayout.TableAt + random.Next(200),
                2 => LayerLayout.TableAt,
                _ => random.Next(7 * Grain),
            };
            int length = random.Next(1, 600);
            (random.Next(2) == 0 ? new byte[length] : random.RandomBytes(length)).CopyTo(file, at);
        }
    }
}
