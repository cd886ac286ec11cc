using Colo.Blocks;

namespace Colo.Replication;

// Both copies store a new sync point before the primary forgets that it has written a range. So a secondary with the current sync point
// lacks only ranges that the primary still knows, even if it was reverted to a snapshot. See RECOVERY.md, "Sync points".
public sealed partial class PrimaryReplica
{
    /// <summary>One failure may pass. After these, the other copy should take over, because no extent can leave the log.</summary>
    private const int MaxUnstoredSyncPoints = 3;

    private bool CannotStoreSyncPoints => IsRecordedInSync && Attached is { UnstoredSyncPoints: >= MaxUnstoredSyncPoints };

    /// <summary>Prepares a clean close, which clears the activity log. Call it after the last flush. False keeps the log.</summary>
    internal async Task<bool> TryEndWritesAsync(TimeSpan limit)
    {
        if (Attached is not { } secondary)
        {
            return serve.State == ServeState.Degraded;
        }

        Task<bool> stored = TryOutdateSnapshotsAsync(secondary);
        tasks.Own(stored);
        try
        {
            return await stored.WaitAsync(limit, time);
        }
        catch (Exception e) when (e is TimeoutException || tasks.Crash is not null)
        {
            return false;
        }
    }

    /// <summary>The second sync point proves to the secondary that the primary has stored the first.</summary>
    private async Task<bool> TryOutdateSnapshotsAsync(PeerReplica secondary) =>
        await TryStoreSyncPointAsync(secondary) && await TryStoreSyncPointAsync(secondary);

    /// <summary>Call it after a flush of both disks. Returns false unless both copies have stored it.</summary>
    /// <param name="durableRequests">The flush has covered the first so many requests, and the copies differ in nothing else.</param>
    private async Task<bool> TryStoreSyncPointAsync(PeerReplica secondary, long? durableRequests = null)
    {
        if (!secondary.HasLineage)
        {
            return true;
        }

        using Scope syncPointTurn = await secondary.StoringSyncPoint.LockAsync(CancellationToken.None);
        try
        {
            (long before, PeerReplica[] all) = (secondary.SyncPoint, peers.All);

            // The next number claims that every candidate has the previous one. The first call writes only if the last one failed.
            bool isStored = all.Contains(secondary) && peers.Leaving is null
                && await lineage.TryStoreSyncPointAsync(secondary.Number, all.Min(peer => peer.SyncPoint))
                && !(await Task.WhenAll(all.Select(peer => TrySendSyncPointAsync(peer, Settles(peer))))).Contains(false)
                && secondary.SyncPoint > before
                && await lineage.TryStoreSyncPointAsync(secondary.Number, secondary.SyncPoint);
            tasks.Assert(!isStored || Lineage.SyncPoint >= secondary.SyncPoint, "a sync point counts only when both copies have stored it");
            secondary.UnstoredSyncPoints = 0;
            return isStored;
        }
        catch (InvariantException bug)
        {
            throw tasks.Violated(bug);
        }
        catch (IOException e)
        {
            errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, $"a sync point cannot be stored: {e.Message}");
            secondary.UnstoredSyncPoints = Math.Min(secondary.UnstoredSyncPoints + 1, MaxUnstoredSyncPoints);
            return false;
        }

        bool Settles(PeerReplica peer) => durableRequests >= peer.RequestsAtSyncPoint && (peer == secondary || peer.IsComplete);
    }

    private async Task<bool> TrySendSyncPointAsync(PeerReplica secondary, bool settles)
    {
        BlockStatus status = await secondary.SendSyncPointAsync(settles);
        if (status != BlockStatus.Ok)
        {
            SyncPointFailed(secondary, status);
            return !secondary.IsBound;
        }

        secondary.SyncPoint++;
        secondary.RequestsAtSyncPoint = quorum.Requests;
        return true;
    }

    private void SyncPointFailed(PeerReplica peer, BlockStatus status) =>
        PeerFailed(peer, $"a sync point was not stored: {status}", status);
}
