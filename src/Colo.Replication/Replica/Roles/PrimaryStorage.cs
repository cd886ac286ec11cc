using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Replication;

/// <summary>The disk under a primary: the plain disk, or a promoted secondary that is still committing its buffers. Owns both.</summary>
public sealed class PrimaryStorage : IAsyncDisposable
{
    private readonly ILocalDisk disk;
    private readonly SecondaryReplica? promoted;
    private readonly Task committing;
    private readonly Func<ValueTask> disposeMore;

    private PrimaryStorage(ILocalDisk disk, SecondaryReplica? promoted, Task committing, Func<ValueTask> disposeMore) =>
        (this.disk, this.promoted, this.committing, this.disposeMore) = (disk, promoted, committing, disposeMore);

    public BlockStatus FlushFailure => disk.FlushFailure;

    /// <summary>Does not wait for the commit of a promotion, as a flush of <see cref="Device"/> does.</summary>
    public ValueTask<BlockStatus> FlushDiskAsync() => disk.FlushAsync();

    public IBlockDevice Device => promoted?.PromotedDisk ?? disk;

    public static PrimaryStorage Disk(ILocalDisk disk) => new(disk, null, Task.CompletedTask, () => ValueTask.CompletedTask);

    /// <summary>Wraps a promoted secondary. The end of its commit is stored, so that a restart needs only the disk.</summary>
    public static PrimaryStorage Promoted(
        ILocalDisk disk, SecondaryReplica replica, ReplicaMetadata metadata, Func<ValueTask> disposeMore) =>
        new(disk, replica, StoreCompletionAsync(replica, metadata), disposeMore);

    /// <summary>The state to report while the failover is incomplete. Otherwise null.</summary>
    public ReplicaState? State => promoted?.State switch
    {
        ReplicationState.Failover => ReplicaState.FailingOver,
        ReplicationState.FailoverFailed => ReplicaState.FailoverFailed,
        _ => null,
    };

    /// <summary>Why the commit failed. Null if it did not fail or is being retried.</summary>
    public ReplicaError? CommitError =>
        promoted is { State: ReplicationState.FailoverFailed } failed ? ProtoMapping.ToProto(failed.FirstError) : null;

    /// <summary>Call this before closing the guest's connections. A flush waits for the commit and would delay the close.</summary>
    public void EndCommit(TimeSpan after) => promoted?.EndCommit(after);

    public async ValueTask DisposeAsync()
    {
        if (promoted is not null)
        {
            await promoted.DisposeAsync();
            await committing;
        }

        await disposeMore();
        await disk.FlushAsync();
        await disk.DisposeAsync();
    }

    private static async Task StoreCompletionAsync(SecondaryReplica promoted, ReplicaMetadata metadata)
    {
        long term = metadata.Current.Spec.Term;
        if (await promoted.CommitCompletion)
        {
            await metadata.UpdateAsync(known => known.Spec.Term == term ? known with { Promoting = false } : known);
        }
    }
}
