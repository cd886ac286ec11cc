using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The secondary VM's disk. A request sees one epoch, whole: a checkpoint waits for it, and it for a checkpoint. Refuses with Shutdown while
/// there is no view: before Start, while the disk is being filled, after a promotion. Disposing it does nothing.
/// </summary>
public sealed partial class SecondaryReplica
{
    /// <summary>What the secondary VM sees: active over hidden over secondary disk. Refuses with Shutdown while there is no such view.</summary>
    public IBlockDevice SecondaryVmDisk { get; }

    private bool HasSpace(CheckpointBuffers current, long bytes) => current.AllocatedBytes + bytes <= policy.LimitBytes;

    /// <summary>A write of the secondary VM waits at the limit. True if a checkpoint has made room.</summary>
    private async ValueTask<bool> WaitForSpaceAsync(CheckpointBuffers full)
    {
        if (DetachesWhenFull)
        {
            return false;
        }

        if (full.ShouldReportFull())
        {
            observer.CheckpointWanted(CheckpointReason.BufferFull);
        }

        try
        {
            await full.Ended.Task.WaitAsync(policy.FullTimeout, time);
            return true;
        }
        catch (TimeoutException)
        {
            return false;
        }
    }

    private sealed class VmDevice(SecondaryReplica replica) : IBlockDevice
    {
        public long LengthBytes => replica.disk.LengthBytes;

        public DeviceCapabilities Capabilities { get; } = replica.disk.Capabilities with { CanDiscard = false, FlushCoversAll = true };

        public async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            await replica.gate.EnterAsync();
            status = HoldsCheckpoint ? await replica.view.ReadAsync(replica.buffers!, offsetBytes, destination) : BlockStatus.Shutdown;
            replica.gate.Exit();
            return status;
        }

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            BlockStatus refused = this.CheckWrite(offsetBytes, source.Length);
            return refused == BlockStatus.Ok ? WriteAsync(new(offsetBytes, source.Length), source, flags, zeroes: false) : new(refused);
        }

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            BlockStatus refused = this.CheckWrite(range.Offset, range.Length);
            return refused == BlockStatus.Ok ? WriteAsync(range, default, flags, zeroes: true) : new(refused);
        }

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            new(this.CheckDiscard(range.Offset, range.Length));

        /// <summary>The buffers are dropped with the machine, so there is nothing to make durable.</summary>
        public ValueTask<BlockStatus> FlushAsync() => new(HoldsCheckpoint ? BlockStatus.Ok : BlockStatus.Shutdown);

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
        {
            BlockStatus status = this.CheckRead(range.Offset, range.Length);
            if (status == BlockStatus.Ok)
            {
                extents.Add(new(range, ExtentKind.Data));
            }

            return new(status);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private bool HoldsCheckpoint => replica.serving == Serving.Replicating && replica.HoldsCheckpoint;

        private async ValueTask<BlockStatus> WriteAsync(BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, bool zeroes)
        {
            while (true)
            {
                await replica.gate.EnterAsync();
                CheckpointBuffers? buffers = replica.buffers;
                if (!HoldsCheckpoint || buffers is null)
                {
                    replica.gate.Exit();
                    return BlockStatus.Shutdown;
                }

                if (zeroes || buffers.Written.IsAllSet(range) || replica.HasSpace(buffers, range.Length))
                {
                    BlockStatus status = await replica.view.WriteAsync(buffers, range, source, flags, zeroes);
                    replica.gate.Exit();
                    return status;
                }

                replica.gate.Exit();
                if (!await replica.WaitForSpaceAsync(buffers))
                {
                    replica.errors.Report(ReplicationError.ActiveDisk, BlockStatus.NoSpace, $"the buffer is full: no room for {range} in the active disk");
                    return BlockStatus.NoSpace;
                }
            }
        }
    }
}
