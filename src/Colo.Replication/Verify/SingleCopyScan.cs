using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The verify of an only copy. It reads the disk and the snapshots, and names what it cannot read.</summary>
internal sealed class SingleCopyScan(string id, PrimaryContext context, OwnDisk disk)
    : VerifyJob(id, context, disk.Device.LengthBytes, context.Tasks.Closing)
{
    private const int StepBytes = 1 << 20;

    private readonly RangeList lost = new();

    protected override async Task<(VerifyState State, string? Message)> WorkAsync()
    {
        ResyncThrottle throttle = new(() => disk.GuestRequests, Limit, Context.Time);
        byte[] buffer = new byte[StepBytes];
        foreach (BlockRange window in new BlockRange(0, disk.Device.LengthBytes).Split(ChecksumDevice.DropCacheBytes))
        {
            await ExposeMediumAsync(disk, window.Offset);
            await foreach (BlockRange data in disk.Device.DataRangesAsync(window))
            {
                foreach (BlockRange step in data.ExpandTo(SavedBlock.BlockBytes, window.End).Split(StepBytes))
                {
                    // This thread may have to answer the guest.
                    await Task.Yield();
                    long began = Context.Time.GetTimestamp();
                    await ReadAsync(step, buffer);
                    CheckedBytes = step.End;
                    await throttle.PauseAsync(step.Length, Context.Time.GetElapsedTime(began), Stopped);
                    Stopped.ThrowIfCancellationRequested();
                }
            }

            CheckedBytes = window.End;
            Stopped.ThrowIfCancellationRequested();
        }

        SnapshotComparison? snapshots = Context.Options.Disk is LayeredDisk layers ? new(layers, null, throttle, Context.Time) : null;
        await (snapshots?.RunAsync(Stopped) ?? Task.CompletedTask);
        string? failure = Sentences(
            lost.Bytes == 0 ? null : $"the only copy cannot read {lost}. Write to these places in the guest (restore their files)",
            snapshots?.Failure);
        return failure is null ? (VerifyState.Completed, null) : (VerifyState.Failed, failure);
    }

    private async Task ReadAsync(BlockRange step, Memory<byte> buffer)
    {
        if (await disk.Device.ReadAsync(step.Offset, buffer[..(int)step.Length]) == BlockStatus.Ok)
        {
            return;
        }

        foreach (BlockRange block in step.Split(SavedBlock.BlockBytes))
        {
            Stopped.ThrowIfCancellationRequested();
            if (await disk.Device.ReadAsync(block.Offset, buffer[..(int)block.Length]) != BlockStatus.Ok)
            {
                lost.Add(block);
            }
        }
    }
}
