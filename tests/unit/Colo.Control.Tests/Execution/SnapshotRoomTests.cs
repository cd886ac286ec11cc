using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class SnapshotRoomTests
{
    [Fact(NeedsRoot = true)]
    public async Task A_snapshot_is_refused_if_another_volume_has_reserved_the_pool_of_the_secondary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        string node = volume.Record.Secondary;
        new VolumeRecordFile(Path.GetDirectoryName(volume.Records.Path)!, "neighbour")
            .TryCreate(new("neighbour", 1, volume.Record.Primary, node, SecondaryState.Syncing)).Done.ShouldBeTrue();

        // Both volumes fit, but not with the margin. A larger one would overcommit the pool, which then allows snapshots.
        long unreservedBytes = new DriveInfo(volume[node].PoolDirectory).AvailableFreeSpace - volume.Volume.Spec.Size.Bytes;
        await volume[node].Client.PrepareAsync(new()
        {
            Volume = new() { Uid = "neighbour", Term = 1 },
            Name = "neighbour",
            Namespace = "test",
            Role = Role.Secondary,
            SizeBytes = ((unreservedBytes >> 20) - 2) << 20,
        });
        SnapshotReconciler snapshots = new(VolumeFixture.Uid, volume.Watcher, volume.Records, TimeProvider.System);

        SnapshotException refusal = await Should.ThrowAsync<SnapshotException>(
            SnapshotReconciler.TakeAsync([new(snapshots, "owner", new())], CancellationToken.None));

        refusal.Reason.ShouldBe(SnapshotRefusal.NoSpace);
        refusal.Message.ShouldStartWith($"{node}: the pool default has no room");
        (await snapshots.ObserveAsync([], [], CancellationToken.None)).All.ShouldBeEmpty();
    }
}
