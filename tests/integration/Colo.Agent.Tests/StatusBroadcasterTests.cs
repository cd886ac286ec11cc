using Colo.Agent.Volumes;
using Colo.Contracts;

namespace Colo.Agent.Tests;

public sealed class StatusBroadcasterTests
{
    [Fact]
    public async Task A_replica_that_is_deleted_during_a_poll_is_not_reported_to_a_later_watcher()
    {
        StatusBroadcaster broadcaster = new();
        broadcaster.Post(new VolumeStatus { Uid = "deleted" });

        broadcaster.PostPolled(() =>
        {
            broadcaster.Remove("deleted");
            return [new VolumeStatus { Uid = "deleted" }, new VolumeStatus { Uid = "kept" }];
        });
        broadcaster.PostPolled(() => [new VolumeStatus { Uid = "kept" }]);

        using StatusBroadcaster.Watcher watcher = broadcaster.TryWatch("", maxWatchers: 1).ShouldNotBeNull();
        (await watcher.NextAsync(TestContext.Current.CancellationToken)).Select(change => change.Status.Uid).ShouldBe(["kept"]);
    }
}
