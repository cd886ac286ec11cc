using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The disk under a primary: the plain disk, or a promoted secondary that is still committing its buffers. Owns both.</summary>
public sealed class PrimaryStorage : IAsyncDisposable
{
    private readonly SecondaryReplica? promoted;
    private readonly Func<ValueTask> disposeMore;

    private PrimaryStorage(LayeredDisk file, SecondaryReplica? promoted, Func<ValueTask> disposeMore) =>
        (File, this.promoted, this.disposeMore) = (file, promoted, disposeMore);

    /// <summary>Its flush does not wait for the commit of a promotion, as a flush of <see cref="Device"/> does.</summary>
    public LayeredDisk File { get; }

    public IBlockDevice Device => promoted?.PromotedDisk ?? File;

    internal OwnedTasks? Tasks => promoted?.Tasks;

    public static PrimaryStorage Disk(LayeredDisk disk) => new(disk, null, () => ValueTask.CompletedTask);

    public static PrimaryStorage Promoted(LayeredDisk disk, SecondaryReplica replica, Func<ValueTask> disposeMore) =>
        new(disk, replica, disposeMore);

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
        }

        await disposeMore();
        await File.FlushAsync();
        await File.DisposeAsync();
    }
}
