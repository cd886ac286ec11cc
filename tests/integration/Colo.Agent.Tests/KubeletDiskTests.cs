using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Contracts;

namespace Colo.Agent.Tests;

public sealed class KubeletDiskTests
{
    private const long Gi = 1L << 30;

    [Theory]
    [InlineData("8:1", null, 150)]
    [InlineData("8:1", "5%", 50)]
    [InlineData("8:1", "0", 0)]
    [InlineData("8:2", null, 150)]
    [InlineData("8:3", null, 0)]
    [InlineData("8:3", "5%", 0)]
    public void Only_a_pool_on_a_disk_of_the_kubelet_keeps_its_threshold_free(string device, string? minFree, long kept)
    {
        AgentOptions options = new()
        {
            Pools = { ["p"] = "/pool" },
            PoolMinFree = minFree is null ? [] : new() { ["p"] = minFree },
            StateDirectory = "/state",
            Csi = new() { KubeletDirectory = "/kubelet" },
        };
        MountTable mounts = new($"1 0 0:9 / / rw\n2 1 8:1 /s /state rw\n3 1 8:2 /r /kubelet/plugins_registry rw\n4 1 {device} /p /pool rw");

        KubeletDisk.KeptBytes(options, "p", 1000, mounts).ShouldBe(kept);
    }

    [Theory]
    [InlineData(70), InlineData(18), InlineData(3)]
    public void The_kept_space_refuses_no_write_that_a_pool_without_it_accepts(long freeGiB)
    {
        Reservation[] copies = [new("a", DiskBytes: 20 * Gi, BufferBytes: 0, HasLayers: true) { DataBytes = 10 * Gi }];

        new SnapshotBudget(copies, 100 * Gi, freeGiB * Gi, (100 - freeGiB) * Gi, keptBytes: 15 * Gi).RoomForSavesBytes
            .ShouldBe(new SnapshotBudget(copies, 100 * Gi, freeGiB * Gi, (100 - freeGiB) * Gi).Space.RoomBytes);
    }

    /// <summary>Other files take 20 GiB, and a volume of 30 GiB has written 10.</summary>
    [Theory]
    [InlineData(false, 35)]
    [InlineData(true, 23)]
    public void Full_volumes_and_snapshots_leave_the_kept_space(bool hasSnapshots, long roomGiB)
    {
        Reservation copy = new("a", DiskBytes: 30 * Gi, BufferBytes: 0, hasSnapshots) { DataBytes = 10 * Gi };

        SnapshotSpace space = new SnapshotBudget([copy], 100 * Gi, 70 * Gi, 30 * Gi, keptBytes: 15 * Gi).Space;

        long room = new PoolStatus { TotalBytes = 100 * Gi, FreeBytes = 70 * Gi }.RoomAfter((30 * Gi) + space.WithheldBytes);
        room.ShouldBeInRange((roomGiB - 1) * Gi, (roomGiB + 1) * Gi);
        space.RoomBytes.ShouldBeLessThanOrEqualTo(35 * Gi);
    }
}
