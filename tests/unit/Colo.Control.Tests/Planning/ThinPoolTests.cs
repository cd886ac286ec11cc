using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class ThinPoolTests
{
    private const long Gi = 1L << 30;

    [Theory]
    [InlineData(0, 80, 0, 50, 50)]
    [InlineData(0, 30, 0, 50, 30)]
    [InlineData(0, 30, 40, 50, 0)]
    [InlineData(300, 30, 15, 120, 180)]
    [InlineData(300, 14, 15, 120, 0)]
    public void The_room_of_a_pool_follows_its_ratio_and_its_minimum(long capacity, long free, long minimum, long taken, long room) =>
        new PoolStatus { TotalBytes = 100, CapacityBytes = capacity, FreeBytes = free, MinFreeBytes = minimum }.RoomAfter(taken)
            .ShouldBe(room);

    [Theory]
    [InlineData(10, null)]
    [InlineData(9, "c: the volume's data would fill its storage pool 'default'")]
    [InlineData(-1, "c: its storage pool 'default' is below its minimum of free space")]
    public void A_copy_is_rebuilt_only_where_its_data_fits_above_the_minimum(long spareGibibytes, string? reason)
    {
        VolumeRecord record = Given.Record(SecondaryState.Stale);
        PoolFacts thin = new(1000 * Gi) { SpareBytes = spareGibibytes * Gi };
        NodeFacts spare = PlacementTests.Node("c") with { Pools = new Dictionary<string, PoolFacts> { ["default"] = thin } };
        VolumeInput input = new("uid", Given.Spec(), record, [Given.Primary() with { DataBytes = 10 * Gi }], VolumeIntent.None)
        {
            Candidates = [PlacementTests.Node(record.Primary), spare],
        };

        Replacement.Target(input, record, record.Secondary, preferred: "", out string refusal).ShouldBe(reason is null ? "c" : null);

        refusal.ShouldContain(reason ?? "");
    }
}
