using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests.Layers;

/// <summary>Two copies of a snapshot that still reads all grains from its disks.</summary>
public sealed class DamagedSnapshotTests : IAsyncLifetime
{
    private const int Block = 4096;

    private static readonly byte[] Content = new Random(2).RandomBytes((8 * Grain) + Block);

    private readonly VolatilePool poolA = new(Content), poolB = new(Content);
    private LayeredDisk a = null!, b = null!;
    private SnapshotIdentity snapshot = null!;

    public async ValueTask InitializeAsync()
    {
        (a, b) = (await poolA.OpenAsync(), await poolB.OpenAsync());
        snapshot = await a.CutAsync(1);
    }

    public async ValueTask DisposeAsync()
    {
        await a.DisposeAsync();
        await b.DisposeAsync();
    }

    [Theory]
    [InlineData(Grain + Block)]
    [InlineData(2 * Grain)]
    public async Task Copies_with_damage_in_different_blocks_repair_each_other(int offsetOnB)
    {
        await b.CutAsync(1);
        (poolA.Disk.Unreadable, poolB.Disk.Unreadable) = (new(Grain, 512), new(offsetOnB, 512));
        (await a.ReadSnapshotAsync(Id(1))).ShouldBeNull();
        (await b.ReadSnapshotAsync(Id(1))).ShouldBeNull();

        await a.FetchAsync(snapshot, commonId: null, b);
        await b.FetchAsync(snapshot, commonId: null, a);

        a.List().Concat(b.List()).ShouldAllBe(report => !report.Damaged);
        await a.ShouldHoldAsync(Id(1), Content);
        await b.ShouldHoldAsync(Id(1), Content);
    }

    [Fact]
    public async Task A_fetch_carries_a_grain_that_its_source_cannot_read_and_a_later_repair_gets_it()
    {
        await b.PutAsync(0, new byte[Content.Length]);
        await b.CutAsync(2);
        poolA.Disk.Unreadable = new(Grain, 512);

        await b.FetchAsync(snapshot, commonId: null, a);

        b.List()[0].Stage.ShouldBe(SnapshotStage.Complete);
        b.List()[0].DamagedRanges.ShouldBe([new DiskRange { OffsetBytes = Grain, LengthBytes = Grain }]);
        IBlockDevice fetched = await b.OpenSnapshotAsync(Id(1));
        byte[] rest = new byte[Content.Length - (2 * Grain)];
        (await fetched.ReadAsync(Grain + Block, new byte[Block])).ShouldBe(BlockStatus.IoError);
        (await fetched.ReadAsync(2 * Grain, rest)).ShouldBe(BlockStatus.Ok);
        rest.ShouldBe(Content[(2 * Grain)..]);

        await b.FetchAsync(snapshot, commonId: null, a);
        b.List()[0].LackingNodes.ShouldBe(["source"]);

        poolA.Disk.Unreadable = default;
        await b.FetchAsync(snapshot, commonId: null, a);
        await b.ShouldHoldAsync(Id(1), Content);
    }

    [Fact]
    public async Task A_snapshot_is_no_longer_damaged_once_its_disk_is_repaired()
    {
        poolA.Disk.Unreadable = new(Grain, 512);
        (await a.ReadSnapshotAsync(Id(1))).ShouldBeNull();
        a.List().Single().Damaged.ShouldBeTrue();

        poolA.Disk.Unreadable = default;
        await a.RecheckDamage();

        a.List().Single().Damaged.ShouldBeFalse();
    }
}
