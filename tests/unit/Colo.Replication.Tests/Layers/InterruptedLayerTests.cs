using Colo.Blocks;
using Colo.Contracts;
using Colo.Testing;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests.Layers;

/// <summary>Fetches and removals that are larger than one batch, and end before they are complete.</summary>
public sealed class InterruptedLayerTests
{
    private const int Length = (330 * Grain) + 4096;

    private static readonly byte[] First = new Random(1).RandomBytes(Length), Second = new Random(2).RandomBytes(Length);

    [Fact]
    public async Task A_power_cut_at_any_step_of_a_removal_keeps_the_older_snapshot()
    {
        bool isInterrupted = true;
        for (int changes = 1; isInterrupted; changes++)
        {
            VolatilePool pool = new(First);
            LayeredDisk former = await pool.OpenAsync();
            await former.CutAsync(1);
            await former.CutAsync(2);
            await former.PutAsync(0, Second);
            pool.ChangesLeft = changes;
            await former.RemoveAsync(Id(2));
            await Eventually.TrueAsync(() => pool.ChangesLeft == 0 || former.Maintained.IsCompleted, "the removal ends");
            isInterrupted = pool.ChangesLeft == 0;

            await using LayeredDisk disk = await pool.RestartAsync(former, new(changes));

            await disk.ShouldBeMaintainedAsync();
            await disk.ShouldHoldAsync(Id(1), First, $"after {changes} changes");
        }
    }

    [Fact]
    public async Task A_power_cut_during_a_cut_keeps_deferred_writes_out_of_the_older_snapshot()
    {
        for (int seed = 0; seed < 10; seed++)
        {
            VolatilePool pool = new(First);
            LayeredDisk former = await pool.OpenAsync();
            await former.CutAsync(1);
            await former.PutAsync(0, Second[..512]);
            await former.PrepareAsync(new() { Id = Id(2), Owner = "owner", TimeUnixMilliseconds = 2 });
            former.TrySwitch(Id(2)).ShouldBeTrue();
            await former.PutAsync(512, Second[..512]);

            // The kernel may write any file back at any time.
            pool.Files[Id(2)].Flush();
            await using LayeredDisk disk = await pool.RestartAsync(former, new(seed));

            await disk.ShouldBeMaintainedAsync();
            await disk.ShouldHoldAsync(Id(1), First, $"seed {seed}");
        }
    }

    [Fact]
    public async Task A_fetch_that_a_power_cut_ends_at_any_step_is_completed_beside_another_neighbour()
    {
        await using LayeredDisk source = await new VolatilePool(First).OpenAsync();
        SnapshotIdentity snapshot = await source.CutAsync(1);
        bool isInterrupted = true;
        for (int changes = 1; isInterrupted; changes++)
        {
            // The first attempt need not store the first grain, but the second must.
            VolatilePool pool = new([.. First[..Grain], .. Second[Grain..]]);
            LayeredDisk former = await InterruptFetchAsync(pool, snapshot, source, changes);
            isInterrupted = pool.ChangesLeft == 0;
            await using LayeredDisk disk = await pool.RestartAsync(former, new(changes));
            await disk.RemoveAsync(Id(2));
            await disk.ShouldBeMaintainedAsync();
            await disk.PutAsync(0, Second[..Grain]);
            await disk.CutAsync(3);

            await disk.FetchAsync(snapshot, commonId: null, source);

            await disk.ShouldHoldAsync(Id(1), First, $"after {changes} changes");
            pool.Files.Keys.ShouldBe([Id(1), Id(3)], ignoreOrder: true);
        }
    }

    [Fact]
    public async Task An_interrupted_fetch_is_listed_until_its_snapshot_is_removed()
    {
        await using LayeredDisk source = await new VolatilePool(First).OpenAsync();
        VolatilePool pool = new(Second);
        await using LayeredDisk disk = await pool.RestartAsync(await InterruptFetchAsync(pool, await source.CutAsync(1), source, 10));
        disk.List().ShouldContain(report => report.Snapshot.Id == Id(1) && report.Stage == SnapshotStage.Fetching);

        await disk.RemoveAsync(Id(1));

        disk.List().ShouldHaveSingleItem();
        pool.Files.Keys.ShouldBe([Id(2)]);
    }

    /// <summary>It waits for the pause after a failed fetch.</summary>
    [Theory, Trait("Run", "rare")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Equal_grains_are_read_again_only_if_the_neighbour_has_changed(bool keepsNeighbour)
    {
        VolatilePool remote = new(First);
        await using LayeredDisk source = await remote.OpenAsync(), disk = await new VolatilePool(First).OpenAsync();
        SnapshotIdentity snapshot = await source.CutAsync(1);
        await disk.CutAsync(2);
        remote.Disk.Unreadable = new(Length - 1, 1);
        await disk.FetchAsync(snapshot, commonId: null, source);
        await disk.PutAsync(0, Second);
        await disk.CutAsync(3);
        await (keepsNeighbour ? Task.CompletedTask : disk.RemoveAsync(Id(2)));
        remote.Disk.Unreadable = keepsNeighbour ? new BlockRange(0, 1) : default;

        await disk.FetchAsync(snapshot, commonId: null, source);

        await disk.ShouldHoldAsync(Id(1), First);
    }

    private static async Task<LayeredDisk> InterruptFetchAsync(VolatilePool pool, SnapshotIdentity wanted, LayeredDisk source, int changes)
    {
        LayeredDisk disk = await pool.OpenAsync();
        await disk.CutAsync(2);
        pool.ChangesLeft = changes;
        Task fetch = disk.FetchAsync(wanted, commonId: null, source);
        await Eventually.TrueAsync(() => pool.ChangesLeft == 0 || fetch.IsCompleted, "the fetch ends");
        return disk;
    }
}
