using Colo.Blocks;

namespace Colo.Replication;

// Both copies store a new sync point before the primary forgets that it has written a range. So a secondary with the current sync point
// lacks only ranges that the primary still knows, even if it was reverted to a snapshot. See RECOVERY.md, "Sync points".
public sealed partial class PrimaryReplica
{
    /// <summary>Prepares a clean close, which clears the activity log. Call it after the last flush. False if the log must be kept.</summary>
    internal async Task<bool> TryEndWritesAsync(TimeSpan limit)
    {
        if (Attached is not { } secondary)
        {
            return serve.State == ServeState.Degraded;
        }

        Task<bool> stored = StoreAsync();
        tasks.Own(stored);
        try
        {
            return await stored.WaitAsync(limit, time);
        }
        catch (TimeoutException)
        {
            return false;
        }

        async Task<bool> StoreAsync()
        {
            try
            {
                return await TryOutdateSnapshotsAsync(secondary);
            }
            catch (IOException)
            {
                return false;
            }
        }
    }

    /// <summary>The second sync point proves to the secondary that the primary has stored the first.</summary>
    private async Task<bool> TryOutdateSnapshotsAsync(Attachment secondary) =>
        await TryStoreSyncPointAsync(secondary) && await TryStoreSyncPointAsync(secondary);

    /// <summary>Call it after a flush of both disks. Returns false if the secondary is lost.</summary>
    /// <exception cref="IOException">This copy's lineage cannot be written.</exception>
    private async Task<bool> TryStoreSyncPointAsync(Attachment secondary)
    {
        if (!secondary.StoresSyncPoints)
        {
            return true;
        }

        await secondary.StoringSyncPoint.WaitAsync(CancellationToken.None);
        try
        {
            // The next number claims that this copy has the previous one. This call writes only if the last one failed.
            return await lineage!.TryStoreSyncPointAsync(secondary.Number, secondary.SyncPoint)
                && await TrySendSyncPointAsync(secondary)
                && await lineage.TryStoreSyncPointAsync(secondary.Number, secondary.SyncPoint);
        }
        finally
        {
            secondary.StoringSyncPoint.Release();
        }
    }

    private async Task<bool> TrySendSyncPointAsync(Attachment secondary)
    {
        BlockStatus status;
        try
        {
            status = await secondary.Link.StoreSyncPointAsync(secondary.SyncPoint + 1).AsTask().WaitAsync(DiskTimeout, time);
        }
        catch (TimeoutException)
        {
            status = BlockStatus.Shutdown;
        }

        if (status == BlockStatus.Ok)
        {
            secondary.SyncPoint++;
        }
        else if (ReferenceEquals(Attached, secondary))
        {
            ForwardFailed($"the secondary has not stored a sync point: {status}", status);
        }

        return status == BlockStatus.Ok;
    }
}
