using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The surroundings that a primary shares with its resyncs, verifies and repairs.</summary>
internal sealed record PrimaryContext(
    PrimaryReplicaOptions Options, TimeProvider Time, OwnedTasks Tasks, PrimaryState Serve, IReplicationObserver Observer);

/// <summary>The primary's peers, as its resyncs and repairs use them.</summary>
internal interface IPeerOwner
{
    /// <summary>The peers that have every acknowledged write. The partner comes first.</summary>
    IReadOnlyList<PeerReplica> CompletePeers { get; }

    Task<bool> TryStoreSyncPointAsync(PeerReplica secondary);

    void PeerFailed(PeerReplica peer, string reason, BlockStatus status, bool isFlush = false);
}

/// <summary>The primary's disk, as its resyncs, verifies and repairs share it with the guest.</summary>
internal sealed class OwnDisk(IBlockDevice device, ReplicaLineage lineage, Quorum quorum, ErrorLatch errors, PrimaryContext context)
{
    /// <summary>Each may wait for the disk, so a full window would be a long queue. This is twice a file's I/O threads.</summary>
    public const int UncachedWritesInFlight = 16;

    private readonly PrimaryState serve = context.Serve;
    private readonly ILocalDisk? file = context.Options.Disk;

    public IBlockDevice Device => device;

    public ReplicaLineage Lineage => lineage;

    public CheckedDisk? Checksums { get; } = (context.Options.Disk as LayeredDisk)?.Checksums;

    public FlushCounter Flushes { get; } = new(device);

    public bool HasFailedFlush => file is { FlushFailure: not BlockStatus.Ok };

    public CopyCondition Condition => CopyCondition.Of(lineage.Record, HasFailedFlush);

    /// <summary>Only the secondary can tell a reboot or a power loss from a revert to a snapshot.</summary>
    public bool MayBeReverted => serve.State == ServeState.Waiting && lineage.Record.MayBeReverted;

    public OutOfSyncRegions OutOfSync => serve.OutOfSync;

    /// <summary>If a call in this list hangs, the other copy takes over. So it is for the calls that a guest may wait for.</summary>
    public PendingCalls Watched => quorum.LocalCalls;

    /// <summary>Changes when a guest uses this volume or another one of the pool.</summary>
    public long GuestRequests => quorum.Requests + ((file as LayeredDisk)?.Pool.Requests ?? 0);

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

    public Moment NowWith(PeerReplica peer) => new(Flushes, Flushes.Begun, peer, peer.Flushes.Begun, peer.SyncPoint);

    /// <param name="kept">The content that both disks get. A choice calls it the primary's.</param>
    public SavedBlock[] DifferencesAt(long offsetBytes, byte[] kept, byte[] other)
    {
        long newest = (file as LayeredDisk)?.List().Where(report => report.Stage == SnapshotStage.Complete)
            .Max(report => (long?)report.Snapshot.TimeUnixMilliseconds) ?? 0;
        return [.. SavedBlock.Differences(kept, other)
            .Select(at => SavedBlock.OfDisk(offsetBytes + at, newest, kept.AsSpan(at), other.AsSpan(at)))];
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

/// <summary>Shows an assertion what has been made durable since. Only a flush that starts after the moment counts.</summary>
internal readonly struct Moment(FlushCounter own, long ownFlushes, PeerReplica peer, long peerFlushes, long syncPoint)
{
    public bool IsFlushedHere => own.HasFlushedSince(ownFlushes);

    public bool IsFlushedOnPeer => peer.Flushes.HasFlushedSince(peerFlushes);

    /// <summary>Both disks were flushed, and the peer has stored a sync point.</summary>
    public bool IsSettled => IsFlushedHere && IsFlushedOnPeer && (peer.SyncPoint > syncPoint || !peer.HasLineage);
}
