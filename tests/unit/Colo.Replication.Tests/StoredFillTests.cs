using Colo.Contracts;
using Colo.Testing;

namespace Colo.Replication.Tests;

/// <summary>The state that the secondary on node "b" of term 2 stores when it reads the record.</summary>
public sealed class StoredFillTests
{
    internal static readonly ReplicaSpec Spec = new(
        "uid", 2, Role.Secondary, "disk", "test", 4096, "default", new(default, 0, default), default, null, "", 0, "", false, new());

    [Theory]
    [InlineData(FillState.Pending, FillState.Complete, "b", SecondaryState.InSync, FillState.Complete)]
    [InlineData(FillState.Pending, FillState.Complete, "b", SecondaryState.Syncing, FillState.Pending)]
    [InlineData(FillState.Pending, FillState.Complete, "replacement", SecondaryState.InSync, FillState.Pending)]
    [InlineData(FillState.Unspecified, FillState.Pending, "b", SecondaryState.InSync, FillState.Pending)]
    [InlineData(FillState.Complete, FillState.Pending, "b", SecondaryState.Stale, FillState.Pending)]
    [InlineData(FillState.Complete, FillState.Pending, "b", SecondaryState.InSync, FillState.Complete)]
    public async Task A_replica_counts_as_filled_only_while_it_holds_the_filled_disk(
        FillState stored, FillState recorded, string secondary, SecondaryState state, FillState expected)
    {
        using TempDirectory directory = new(onTmpfs: true);
        VolumeRecordFile records = new(directory.Path, "uid");
        records.TryCreate(new("uid", 2, "a", secondary, state) { Fill = new() { State = recorded } });
        ReplicaMetadata metadata = new(new NoFile(), TimeProvider.System);
        await metadata.BeginAsync(new() { Version = 1, Spec = Spec, HighestTerm = 2, Fill = stored });

        await new GuardedRecordStore(records, metadata, "b").ReadAsync(TestContext.Current.CancellationToken);

        metadata.Current.Fill.ShouldBe(expected);
    }

    [Fact]
    public async Task The_consent_to_a_disk_does_not_cover_content_that_is_recorded_later()
    {
        using TempDirectory directory = new(onTmpfs: true);
        VolumeRecordFile records = new(directory.Path, "uid");
        VolumeRecord first = new("uid", 2, "a", "b", SecondaryState.InSync, content: "first");
        records.TryCreate(first);
        ReplicaMetadata metadata = new(new NoFile(), TimeProvider.System);
        await metadata.BeginAsync(new StoredReplica { Version = 1, Spec = Spec, HighestTerm = 2 }.Accepted("life"));

        await new GuardedRecordStore(records, metadata, "b").ReadAsync(TestContext.Current.CancellationToken);

        metadata.Current.IsAcceptedFor(first).ShouldBeTrue();
        metadata.Current.IsAcceptedFor(first with { Content = "later" }).ShouldBeFalse();
    }

    internal sealed class NoFile : IReplicaStateFile
    {
        public Task<StoredReplica?> ReadAsync() => Task.FromResult<StoredReplica?>(null);

        public Task BeginAsync(StoredReplica first) => Task.CompletedTask;

        public Task WriteAsync(StoredReplica state) => Task.CompletedTask;
    }
}
