using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The connection from a primary to its secondary's <see cref="ReplicationTarget"/>. Requests are sent in the order of the calls. Pending
/// requests complete when the link is disposed or lost. The primary owns the link from the attach on.
/// </summary>
public interface IReplicationLink : IBlockDevice
{
    string PeerNode { get; }

    /// <summary>True if a checkpoint travels in order with the requests, so that the primary need not drain them.</summary>
    bool CarriesCheckpoints { get; }

    /// <summary>Completes with the reason. If a link cannot detect its loss, the next forward fails or times out instead.</summary>
    Task<string> Lost => NeverLost.Instance;

    /// <summary>The secondary has announced that its agent stops in order. Set before the link is lost.</summary>
    bool HasPeerStopped => false;

    /// <summary>The secondary's error message for the last failed checkpoint. Null if it sent only a status.</summary>
    string? CheckpointFailure => null;

    /// <summary>Sends batched requests now. The thread that batches them may hang in a write to the local disk.</summary>
    void Push()
    {
    }

    /// <summary>Completes <see cref="Lost"/> if the connection has ended, even while the thread that receives from it hangs.</summary>
    void CheckConnection()
    {
    }

    /// <summary>
    /// Closes the epoch on the secondary. With <see cref="CarriesCheckpoints"/>, the epoch contains exactly the requests made before this
    /// call. Otherwise (gRPC, QMP) the primary calls it while no request is in flight.
    /// </summary>
    ValueTask<BlockStatus> CheckpointAsync(long epoch);

    /// <summary>Reads the secondary's lineage. Null if it keeps none (QEMU).</summary>
    /// <exception cref="ReplicationException">The secondary does not answer.</exception>
    ValueTask<LineageReport?> ReadLineageAsync(CancellationToken token) => new((LineageReport?)null);

    /// <summary>Returns when the secondary has stored the announcement, or throws. Not called if the secondary keeps no lineage.</summary>
    ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token) => ValueTask.CompletedTask;

    /// <summary>Like <see cref="AnnounceAsync"/>, for a later change of the guests' history.</summary>
    ValueTask AddGuestsAsync(GuestHistory guests, CancellationToken token) => ValueTask.CompletedTask;

    /// <summary>Completes when the secondary has stored the number. Needs a secondary with a lineage.</summary>
    /// <param name="settles">Every change from before the previous sync point is durable on both disks.</param>
    ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => new(BlockStatus.NotSupported);

    /// <summary>Completes when the secondary's journal has the range of the next change. Needs a secondary with a lineage.</summary>
    ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => new(BlockStatus.NotSupported);

    /// <summary>Makes the secondary switch to the layer that it has prepared for this snapshot. No request may be in flight.</summary>
    ValueTask<BlockStatus> SwitchLayerAsync(long number) => new(BlockStatus.NotSupported);

    /// <summary>Opens a <see cref="ChecksumDevice"/>, which the caller disposes. Null for QEMU.</summary>
    ValueTask<IBlockDevice?> OpenChecksumsAsync(CancellationToken token) => new((IBlockDevice?)null);

    /// <summary>Opens a <see cref="DigestDevice"/>, which the caller disposes. Null for QEMU.</summary>
    ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token) => new((IBlockDevice?)null);

    /// <summary>
    /// Opens a target whose writes also change the last checkpoint (<see cref="ReplicationTarget.IsForRepairs"/>). The caller disposes it.
    /// Null for QEMU.
    /// </summary>
    ValueTask<IBlockDevice?> OpenRepairsAsync(CancellationToken token) => new((IBlockDevice?)null);

    /// <summary>Opens a <see cref="DamageDevice"/>, which the caller disposes. Null for QEMU, or a disk without checksums.</summary>
    ValueTask<IBlockDevice?> OpenDamageAsync(CancellationToken token) => new((IBlockDevice?)null);

    /// <summary>Opens a snapshot for a verify. The caller disposes it. Null if the secondary lacks it.</summary>
    ValueTask<IBlockDevice?> OpenSnapshotCheckAsync(string id, CancellationToken token) => new((IBlockDevice?)null);

    private static class NeverLost
    {
        public static readonly Task<string> Instance = new TaskCompletionSource<string>().Task;
    }
}
