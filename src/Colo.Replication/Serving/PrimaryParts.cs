using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The surroundings that a primary shares with its resyncs, verifies and repairs.</summary>
internal sealed record PrimaryContext(
    PrimaryReplicaOptions Options, TimeProvider Time, OwnedTasks Tasks, PrimaryState Serve, IReplicationObserver Observer);

/// <summary>The requests to the secondary whose failure degrades the primary.</summary>
internal interface IPeerOwner
{
    PeerReplica? Secondary { get; }

    /// <summary>Null unless the secondary has every acknowledged write.</summary>
    IReplicationLink? CompleteSecondary { get; }

    Task<BlockStatus> WaitForPeerAsync(Task<BlockStatus> answer, TimeSpan? atLeast = null);

    Task<BlockStatus> FlushSecondaryAsync(IReplicationLink remote);

    Task<bool> TryStoreSyncPointAsync(PeerReplica secondary);

    void ForwardFailed(string reason, BlockStatus status, bool isFlush = false);
}

/// <summary>The primary's disk, as its resyncs, verifies and repairs share it with the guest.</summary>
internal sealed class OwnDisk(IBlockDevice device, ReplicaLineage? lineage, Quorum quorum, ErrorLatch errors, PrimaryState serve)
{
    public IBlockDevice Device => device;

    public ReplicaLineage? Lineage => lineage;

    public CheckedDisk? Checksums { get; init; }

    public OutOfSyncRegions OutOfSync => serve.OutOfSync;

    /// <summary>If a call in this list hangs, the other copy takes over. So it is for the calls that a guest may wait for.</summary>
    public PendingCalls Watched => quorum.LocalCalls;

    public long GuestRequests => quorum.Requests;

    /// <summary>Ranges that are being written. Requests and copies of the same range wait for each other.</summary>
    public RangeLock InFlight { get; } = new();

    /// <summary>Until the result is disposed, the guest does not write the range, and no other peer is attached.</summary>
    public async ValueTask<Locked> LockAsync(BlockRange range)
    {
        await serve.Requests.EnterAsync();
        return new(serve.Requests, await InFlight.AcquireAsync(range));
    }

    public bool IsLocked(BlockRange range)
    {
        List<BlockRange> held = [];
        InFlight.CopyTo(held);
        return held.Exists(locked => locked.Contains(range));
    }

    public void ReportError(BlockStatus status, string message) => errors.Report(ReplicationError.PrimaryDisk, status, message);

    internal readonly struct Locked(RequestGate gate, RangeLock.Held range) : IDisposable
    {
        public void Dispose()
        {
            range.Dispose();
            gate.Exit();
        }
    }
}
