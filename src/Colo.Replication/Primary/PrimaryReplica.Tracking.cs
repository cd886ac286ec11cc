using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// What a primary notes of a write before it happens: its extents are hot, and while it is alone its grains are marked. Both are a look
/// into memory for a write to where writes went before; the rest waits here.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>A larger request (of zeroes) goes in pieces of it: each must fit into the log beside all others.</summary>
    private const long MaxTrackedBytes = 64L * ActivityLog.ExtentBytes;

    /// <summary>An extent that nobody wrote to for so long, or up to twice as long, becomes cold.</summary>
    private static readonly TimeSpan CoolInterval = TimeSpan.FromSeconds(10);

    /// <summary>Until writes in flight end and make room, where every extent has some.</summary>
    private static readonly TimeSpan FullLogRetryPause = TimeSpan.FromMilliseconds(5);

    /// <summary>With the range in flight. False: let go of it, and <see cref="ActivateAsync"/> first.</summary>
    private bool TryTouch(BlockRange range) => lineage is null || lineage.Activity.TryTouch(range);

    /// <summary>Alone: false where it has to wait (<see cref="MarkAsync"/>). Marked first: an extent that is still hot after that is not
    /// made cold without the mark.</summary>
    private bool TryMarkDirty(BlockRange range) =>
        lineage is not { IsTracking: true } || (lineage.TryMark(range) && lineage.Activity.TryTouch(range));

    private async ValueTask<BlockStatus> MarkDirtyAsync(BlockRange range)
    {
        while (lineage!.IsTracking)
        {
            if (!lineage.TryMark(range))
            {
                return TrackingFailed(range, "its mark cannot be stored");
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

    /// <summary>Makes the extents hot, or has waited for room: look again.</summary>
    private async ValueTask<BlockStatus> ActivateAsync(BlockRange range)
    {
        try
        {
            if (!await lineage!.Activity.ActivateAsync(range, this))
            {
                await Task.Delay(FullLogRetryPause, time);
            }

            return BlockStatus.Ok;
        }
        catch (IOException e)
        {
            return TrackingFailed(range, e.Message);
        }
    }

    async ValueTask<IReadOnlyCollection<int>> IActivityOwner.SettleAsync(IReadOnlyCollection<int> extents)
    {
        switch (serve.State)
        {
            case ServeState.Degraded when lineage!.IsTracking:
                await lineage.SyncMarksAsync();
                return extents;
            case ServeState.Replicating when quorum.Remote is { } remote:
                return await SettleOnBothAsync(extents, remote);
            default:
                return [];
        }
    }

    /// <summary>Idle extents become cold, until the token ends it.</summary>
    private async Task CoolAndFlushPeriodicallyAsync(CancellationToken token)
    {
        using PeriodicTimer timer = new(CoolInterval, time);
        try
        {
            while (await timer.WaitForNextTickAsync(token))
            {
                try
                {
                    await lineage!.Activity.CoolAsync(this);
                }
                catch (IOException)
                {
                    // They stay hot: a crash costs a little more.
                }

                // Linux says only in a flush that it could not bring earlier writes to a disk. A guest may never send one.
                if (lineage!.Activity.Count > 0 && serve.State == ServeState.Replicating && quorum.Remote is { } remote)
                {
                    await FlushBothAsync(remote);
                }
            }
        }
        catch (OperationCanceledException)
        {
            // Disposed.
        }
    }

    /// <summary>Nothing in flight, nothing that only the secondary holds, and flushed on both sides after that.</summary>
    private async ValueTask<IReadOnlyCollection<int>> SettleOnBothAsync(IReadOnlyCollection<int> extents, IReplicationLink remote)
    {
        List<BlockRange> held = [];
        inFlight.CopyTo(held);
        held.AddRange(outOfSync.LocalFailed?.SetRanges() ?? []);
        HashSet<int> idle = [.. extents];
        foreach (BlockRange range in held.Where(range => !range.IsEmpty))
        {
            for (long extent = range.Offset / ActivityLog.ExtentBytes; extent <= (range.End - 1) / ActivityLog.ExtentBytes; extent++)
            {
                idle.Remove((int)extent);
            }
        }

        if (idle.Count == 0)
        {
            return idle;
        }

        return await FlushBothAsync(remote) && serve.State == ServeState.Replicating ? idle : [];
    }

    /// <summary>If the secondary fails, it is given up. If the local disk fails, its replica is out of service from then on.</summary>
    private async ValueTask<bool> FlushBothAsync(IReplicationLink remote)
    {
        Task<BlockStatus> there = FlushSecondaryAsync(remote);
        BlockStatus here = await quorum.LocalCalls.WaitAsync(local.FlushAsync());
        BlockStatus answered = await there;
        if (answered != BlockStatus.Ok)
        {
            ForwardFailed($"a regular flush was answered {answered}", answered, isFlush: true);
        }

        return here == BlockStatus.Ok && answered == BlockStatus.Ok;
    }

    /// <summary>Bounded here: the watchdog knows only the guest's forwards, and these may be waiting for this very flush.</summary>
    private async Task<BlockStatus> FlushSecondaryAsync(IReplicationLink remote)
    {
        try
        {
            return await remote.FlushAsync().AsTask().WaitAsync(options.ForwardTimeout, time);
        }
        catch (TimeoutException)
        {
            return BlockStatus.Shutdown;
        }
    }

    private BlockStatus TrackingFailed(BlockRange range, string why)
    {
        errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, $"a write at {range} cannot be noted before it happens: {why}");
        return BlockStatus.IoError;
    }
}
