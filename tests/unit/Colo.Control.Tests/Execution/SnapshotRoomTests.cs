using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class SnapshotRoomTests
{
    [Fact]
    public async Task A_snapshot_is_refused_if_another_volume_has_reserved_the_pool_of_the_secondary()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        await volume.UntilProtectedAsync();
        string node = volume.Record.Secondary;
        new VolumeRecordFile(Path.GetDirectoryName(volume.Records.Path)!, "neighbour")
            .TryCreate(new("neighbour", 1, volume.Record.Primary, node, SecondaryState.Syncing)).Done.ShouldBeTrue();
        await volume[node].Client.PrepareAsync(new()
        {
            Volume = new() { Uid = "neighbour", Term = 1 },
            Name = "neighbour",
            Namespace = "test",
            Role = Role.Secondary,
            SizeBytes = new DriveInfo(volume[node].PoolDirectory).TotalSize >> 20 << 20,
        });
        SnapshotReconciler snapshots = new(VolumeFixture.Uid, volume.Watcher, volume.Records, TimeProvider.System);

        SnapshotException refusal = await Should.ThrowAsync<SnapshotException>(
            SnapshotReconciler.TakeAsync([new(snapshots, "owner", new())], CancellationToken.None));

        refusal.Reason.ShouldBe(SnapshotRefusal.NoSpace);
        refusal.Message.ShouldStartWith($"{node}: the pool default has no room");
        (await snapshots.ObserveAsync([], [], CancellationToken.None)).All.ShouldBeEmpty();
    }
}
