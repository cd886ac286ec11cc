using Colo.Blocks;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Replication;

// Covers extents in the background, by computing their checksums from what the disk holds.
public sealed partial class CheckedDisk
{
    private const int CoverStepBytes = 1 << 20;
    private const long CoverBytesPerSecond = 128 << 20;

    /// <summary>A drive may block all I/O for seconds at each read of a bad sector.</summary>
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMinutes(10);

    /// <summary>When each extent was last found unreadable.</summary>
    private readonly Dictionary<int, long> failedAt = [];
    private readonly DateTimeOffset openedAt;
    private Task covering = Task.CompletedTask;

    /// <summary>Blocks whose checksum did not match, and was replaced. They were written before a crash, or are damaged.</summary>
    private long revisedBlocks;

    private async Task CoverAsync(ChecksumTable sums, CancellationToken token)
    {
        long revisedBefore = revisedBlocks;
        try
        {
            foreach (int extent in IncompleteExtents().Where(IsDue))
            {
                using Scope locked = await options.File.Budget.Covering.LockAsync(token);
                try
                {
                    await CoverAsync(sums, ActivityLog.RangeOf(extent, LengthBytes), token);

                    // The log names the extent until its new entries are durable.
                    uncovered.Clear(ActivityLog.RangeOf(extent, LengthBytes));
                    incomplete.Clear(new(extent, 1));
                    (hasGaps, isHeaderOutdated) = (hasGaps && incomplete.CountSet > 0, true);
                }
                catch (IOException)
                {
                    failedAt[extent] = options.Time.GetTimestamp();
                }
            }
        }
        catch (OperationCanceledException)
        {
            // Disposed. The next open continues.
        }
        catch (InvariantException bug)
        {
            Bugs.Set(bug);
        }

        if (revisedBlocks > revisedBefore)
        {
            options.Log.ChecksumsRevised(options.Uid, revisedBlocks - revisedBefore);
        }
    }

    private bool IsDue(int extent) =>
        !isOff && (!failedAt.TryGetValue(extent, out long at) || options.Time.GetElapsedTime(at) >= RetryInterval);

    private async Task CoverAsync(ChecksumTable sums, BlockRange extent, CancellationToken token)
    {
        ResyncThrottle throttle = new(() => requests, new(CoverBytesPerSecond), options.Time);
        await foreach (BlockRange data in this.DataRangesAsync(extent))
        {
            foreach (BlockRange step in data.ExpandTo(BlockBytes, LengthBytes).Split(CoverStepBytes))
            {
                // This thread may have to answer the guest.
                await Task.Yield();
                token.ThrowIfCancellationRequested();
                long began = options.Time.GetTimestamp();
                await CoverStepAsync(sums, step);
                await throttle.PauseAsync(step.Length, options.Time.GetElapsedTime(began), token);
            }
        }
    }

    private async Task CoverStepAsync(ChecksumTable sums, BlockRange step)
    {
        using Scratch scratch = new(step);
        using RangeLock.Held held = await locks.AcquireAsync(step);
        await (activity.TryTouch(step) ? ValueTask.CompletedTask : activity.ActivateAsync(step));
        if (await disk.ReadAsync(step.Offset, scratch.Blocks.Bytes) is not BlockStatus.Ok and var failure)
        {
            throw new BlockIoException(failure, "a read", step);
        }

        await sums.UpdateAsync(step, scratch.Blocks, Adopt, createsPages: true);
    }

    private BlockSum Adopt(Blocks read, long at, BlockSum entry)
    {
        BlockSum next = entry == BlockSum.None || (!entry.IsDamaged && !IsCovered(at)) ? read.SumAt(at) : entry;
        revisedBlocks += entry != BlockSum.None && next != entry ? 1 : 0;
        return next;
    }
}
