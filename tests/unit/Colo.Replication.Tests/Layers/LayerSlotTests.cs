using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests.Layers;

/// <summary>A layer has only a few spare slots. Each test wastes more than those, and then needs a slot for every grain.</summary>
public sealed class LayerSlotTests
{
    private const int Grains = 40, Length = Grains * Grain;

    private static readonly LayerLayout Layout = new(Length);
    private static readonly BlockRange Table = BlockRange.FromTo(LayerLayout.TableAt, Layout.TableEnd);

    private readonly Random random = new(1);
    private readonly byte[] first = new Random(2).RandomBytes(Length);

    [Fact]
    public async Task A_merge_finishes_after_a_power_cut_that_kept_its_entries_and_lost_its_grains()
    {
        VolatilePool pool = new(first);
        LayeredDisk former = await pool.OpenAsync();
        await former.CutAsync(1);
        await former.CutAsync(2);
        await former.PutAsync(0, random.RandomBytes(Length));

        // The list, the grains and their entries are written. The flush is not.
        pool.ChangesLeft = 3;
        await former.RemoveAsync(Id(2));
        await Eventually.TrueAsync(() => former.List()[^1].Failure != "", "the merge dies");
        former.List()[0].UsedBytes.ShouldBe(Length);
        pool.Files[Id(1)].WriteBack(Table);
        await using LayeredDisk disk = await pool.RestartAsync(former, powerCut: random);

        await disk.ShouldBeMaintainedAsync();
        pool.Files.Keys.ShouldBe([Id(1)]);
        await disk.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task Writes_succeed_after_a_power_cut_that_kept_their_entries_and_lost_their_grains()
    {
        VolatilePool pool = new(first);
        LayeredDisk former = await pool.OpenAsync();
        await former.CutAsync(1);
        for (int grain = 0; grain < Grains; grain++)
        {
            await former.PutAsync(grain * Grain, random.RandomBytes(4096));
        }

        pool.Files[Id(1)].WriteBack(Table);
        await using LayeredDisk disk = await pool.RestartAsync(former, powerCut: random);

        await Task.WhenAll(Enumerable.Range(0, Grains).Select(grain => Task.Run(() => disk.PutAsync(grain * Grain, new byte[Grain]))));
        await disk.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task A_write_succeeds_after_many_attempts_that_failed_to_write_the_table()
    {
        VolatilePool pool = new(first);
        await using LayeredDisk disk = await pool.OpenAsync();
        await disk.CutAsync(1);
        await disk.PutAsync(0, random.RandomBytes(Length / 2));
        pool.Files[Id(1)].Unwritable = Table;
        for (int attempt = 0; attempt < Layout.Slots; attempt++)
        {
            (await disk.WriteAsync(Length - Grain, new byte[Grain])).ShouldNotBe(BlockStatus.Ok);
        }

        pool.Files[Id(1)].Unwritable = default;

        await disk.PutAsync(0, random.RandomBytes(Length));
        await disk.ShouldHoldAsync(Id(1), first);
    }

    [Fact]
    public async Task A_full_layer_is_repaired_in_all_its_grains()
    {
        VolatilePool pool = new(first);
        await using LayeredDisk source = await new VolatilePool(first).OpenAsync();
        (LayeredDisk former, SnapshotIdentity snapshot) = (await pool.OpenAsync(), await source.CutAsync(1));
        await former.CutAsync(1);
        await former.PutAsync(0, random.RandomBytes(Length));
        pool.Files[Id(1)].Cache.AsSpan((int)Layout.SlotAt(0)).Clear();
        pool.Files[Id(1)].Flush();
        (await former.ReadSnapshotAsync(Id(1))).ShouldBeNull();

        await former.FetchAsync(snapshot, commonId: null, source);

        await former.ShouldHoldAsync(Id(1), first);
        await using LayeredDisk disk = await pool.RestartAsync(former, powerCut: random);
        await disk.ShouldHoldAsync(Id(1), first);
    }
}
