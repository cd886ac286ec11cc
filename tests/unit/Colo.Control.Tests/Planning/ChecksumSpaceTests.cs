using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class ChecksumSpaceTests
{
    private const long Gi = 1L << 30;

    private static readonly PoolStatus Empty = new() { TotalBytes = 1024 * Gi, FreeBytes = 1024 * Gi };

    [Fact]
    public void The_room_of_a_pool_excludes_the_checksums_of_all_its_copies()
    {
        Empty.RoomAfter(0).ShouldBe(1023 * Gi);
        Empty.RoomAfter(1000 * Gi).ShouldBe(23 * Gi);
    }

    [Fact]
    public void The_space_of_the_checksums_takes_a_rebuilt_copy_but_no_new_volume()
    {
        PoolFacts pool = new(Empty.RoomAfter(1023 * Gi)) { ChecksumBytes = Empty.ChecksumRoomAfter(1023 * Gi) };
        NodeFacts full = PlacementTests.Node("c") with { Pools = new Dictionary<string, PoolFacts> { ["default"] = pool } };
        NodeFacts[] nodes = [PlacementTests.Node("a"), full];
        ReplicatedVolumeSpec spec = new() { Size = new(Gi) };

        Placement.ChooseSecondary(Given.Uid, spec, ["a"], leaving: null, nodes).ShouldBe("c");
        Should.Throw<PlacementException>(() => Placement.Choose(Given.Uid, spec, nodes)).Message.ShouldContain("c: less than 1Gi left");
    }
}
