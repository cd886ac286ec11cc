using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Records a write before it starts. Its extents enter the activity log. Its range enters the journal, or the dirty map if the primary is
/// degraded. For a recently written extent, none of this waits for a disk.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>An extent leaves the activity log after one to two intervals without a write.</summary>
    private static readonly TimeSpan CoolInterval = TimeSpan.FromSeconds(10);

    /// <summary>
    /// The caller holds the range lock. After false, it must release the lock and call <see cref="ActivateAsync"/>. After true, it must
    /// check the state again.
    /// </summary>
    private bool TryTouch(BlockRange range)
    {
        try
        {
            lineage.Journal.Add(range);
            bool isHot = lineage.Activity.TryTouch(range);
            lineage.Absent.Mark(range);
            return isHot;
        }
        catch (InvariantException bug)
        {
            StopAfter(bug);
            return true;
        }
    }

    /// <summary>
    /// Returns false if the write must wait for <see cref="MarkDirtyAsync"/>. The mark comes first, so that an extent that is still hot
    /// afterwards cannot leave the log without it.
    /// </summary>
    private bool TryMarkDirty(BlockRange range) => !lineage.IsTracking || (lineage.TryMark(range) && lineage.Activity.TryTouch(range));

    private async ValueTask<BlockStatus> MarkDirtyAsync(BlockRange range)
    {
        while (lineage.IsTracking)
        {
            if (!lineage.TryMark(range))
            {
                return TrackingFailed(range, "the map of changed blocks cannot be written");
            }

            if (lineage.Activity.TryTouch(range))
            {
                break;
            }

            BlockStatus status = await ActivateAsync(range);
            if (status != BlockStatus.Ok)
            {
                return status;
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Makes the extents hot. The caller must check again.</summary>
    private async ValueTask<BlockStatus> ActivateAsync(BlockRange range)
    {
        try
        {
            await lineage.Activity.ActivateAsync(range);
            return BlockStatus.Ok;
        }
        catch (IOException e)
        {
            return TrackingFailed(range, e.Message);
        }
        catch (InvariantException bug)
        {
            return StopAfter(bug);
        }
    }

    async ValueTask<IReadOnlyCollection<int>> IActivityOwner.SettleAsync(IReadOnlyCollection<int> extents)
    {
        switch (serve.State)
        {
            case ServeState.Degraded when lineage.IsTracking:
                await lineage.SyncMarksAsync();
                return extents;
            case ServeState.Replicating when Attached is { } secondary:
                // A resync may not have reached the writes that were marked during its attach.
                await (lineage.IsTracking ? lineage.SyncMarksAsync() : ValueTask.CompletedTask);
                return await SettleOnBothAsync(extents, secondary);
            default:
                return [];
        }
    }

    private async Task CoolAndFlushPeriodicallyAsync(CancellationToken token)
    {
        using PeriodicTimer timer = new(CoolInterval, time);
        while (await timer.WaitForNextTickAsync(token))
        {
            pacer.ResetIfIdle();
            zeroPacer.ResetIfIdle();
            try
            {
                await lineage.Activity.CoolAsync(this);
            }
            catch (IOException)
            {
                // The extents stay hot, which only lengthens the resync after a crash.
            }

            // Linux reports a failed writeback only to a flush, and a guest may never send one.
            if (lineage.Activity.Count > 0 && serve.State == ServeState.Replicating && Attached is { } secondary)
            {
                await FlushAndStoreSyncPointAsync(secondary);
            }
        }
    }

    /// <summary>Returns the extents without a write in flight or a failed local write, after it has flushed both disks.</summary>
    private async ValueTask<IReadOnlyCollection<int>> SettleOnBothAsync(IReadOnlyCollection<int> extents, PeerReplica secondary)
    {
        List<BlockRange> held = [];
        inFlight.CopyTo(held);
        held.AddRange(outOfSync.LocalFailed?.SetRanges() ?? []);
        HashSet<int> idle = [.. extents];
        long extentBytes = ActivityLog.ExtentBytesOf(LengthBytes);
        foreach (BlockRange range in held.Where(range => !range.IsEmpty))
        {
            for (long extent = range.Offset / extentBytes; extent <= (range.End - 1) / extentBytes; extent++)
            {
                idle.Remove((int)extent);
            }
        }

        if (idle.Count == 0)
        {
            return idle;
        }

        Moment found = disk.NowWith(secondary);
        bool isSettled = await FlushAndStoreSyncPointAsync(secondary);
        tasks.Assert(!isSettled || found.IsSettled, "an extent leaves the log only after a flush of both disks and a sync point");
        return isSettled && serve.State == ServeState.Replicating ? idle : [];
    }

    /// <summary>If the secondary fails, the primary degrades. If the local disk fails, this replica goes out of service.</summary>
    private async Task<bool> FlushAllAsync(PeerReplica secondary)
    {
        Task<bool[]> there = Task.WhenAll(peers.Beside(secondary).Select(FlushPeerAsync));
        BlockStatus here = await quorum.LocalCalls.WaitAsync(disk.Flushes.FlushAsync());
        return !(await there).Contains(false) && here == BlockStatus.Ok;
    }

    /// <summary>False only if a bound peer has failed.</summary>
    private async Task<bool> FlushPeerAsync(PeerReplica peer)
    {
        BlockStatus answer = await peer.FlushAsync();
        if (answer != BlockStatus.Ok)
        {
            PeerFailed(peer, $"a periodic flush failed on the secondary: {answer}", answer, isFlush: true);
        }

        return answer == BlockStatus.Ok || !peer.IsBound;
    }

    private BlockStatus TrackingFailed(BlockRange range, string why)
    {
        errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, $"a write at {range} cannot be tracked: {why}");
        return BlockStatus.IoError;
    }
}
