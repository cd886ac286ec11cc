using Colo.Agent.Options;
using Colo.Agent.Pools;

namespace Colo.Agent.Tests;

public sealed class ThinPoolTests
{
    private const long Gi = 1L << 30;

    [Theory]
    [InlineData(null, null, 0, 0)]
    [InlineData("1", "10%", 0, 100)]
    [InlineData("2.5", null, 2500, 150)]
    [InlineData("3", "0", 3000, 0)]
    [InlineData("3", "1Ki", 3000, 1024)]
    public void The_limits_apply_to_the_size_of_the_pool(string? ratio, string? minFree, long capacity, long minimum)
    {
        PoolLimits.TryParse(ratio, minFree, out PoolLimits? limits, out _).ShouldBeTrue();

        (limits.CapacityOf(1000), limits.MinFreeOf(1000)).ShouldBe((capacity, minimum));
    }

    [Theory]
    [InlineData("--pool-overcommit=fast=0.5", "the pool fast of node-a: the ratio of overcommitment must be a number from 1 to 100")]
    [InlineData("--pool-overcommit=fast=NaN", "not 'NaN'")]
    [InlineData("--pool-overcommit=slow=2", "the pool slow of node-a: no --pool has this name")]
    [InlineData("--pool-min-free=fast=100%", "the pool fast of node-a: the minimum of free space must be a size")]
    public void A_bad_limit_names_the_node_and_the_cause(string argument, string cause) =>
        Should.Throw<Colo.Hosting.OptionsException>(
            () => AgentOptions.Command().Read(["--node-name=node-a", "--pool=fast=/var/lib/fast", argument]))
            .Message.ShouldContain(cause);

    [Fact]
    public void Snapshots_cannot_take_the_space_of_checksums_that_are_not_written_yet()
    {
        Reservation copy = new("a", DiskBytes: 1024 * Gi, BufferBytes: 0, HasLayers: true);
        static long RoomBeside(Reservation one) => new SnapshotBudget([one], 2048 * Gi, 2048 * Gi, 0).Space.RoomBytes;

        (RoomBeside(copy) - RoomBeside(copy with { ChecksumBytes = Gi, UsedChecksumBytes = Gi / 4 })).ShouldBe(Gi / 4 * 3);
    }

    [Fact]
    public void Snapshots_in_a_thin_pool_can_use_all_free_space_above_the_margin()
    {
        Reservation copy = new("a", DiskBytes: 250 * Gi, BufferBytes: 0, HasLayers: true) { DataBytes = 20 * Gi };

        SnapshotSpace space = new SnapshotBudget([copy], 100 * Gi, 80 * Gi, 20 * Gi, isThin: true).Space;

        space.IsOvercommitted.ShouldBeFalse();
        space.RoomBytes.ShouldBeInRange(78 * Gi, 79 * Gi);
        space.WithheldBytes.ShouldBe(space.HeadroomBytes);
    }
}
