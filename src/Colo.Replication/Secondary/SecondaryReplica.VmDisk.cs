using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The secondary VM's disk. Requests and checkpoints wait for each other, so a request sees a single epoch. Requests fail with Shutdown
/// while the replica holds no checkpoint, such as before Start or after a promotion.
/// </summary>
public sealed partial class SecondaryReplica
{
    /// <summary>Active over hidden over secondary disk. Disposing it does nothing.</summary>
    public IBlockDevice SecondaryVmDisk { get; }

    /// <summary>Set if the volume has no secondary VM. A write would become part of the disk at a failover to the checkpoint.</summary>
    public bool IsVmDiskReadOnly { get; set; }

    /// <summary>Waits at the buffer limit. Returns true if a checkpoint has freed space.</summary>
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

    /// <param name="viewer">Null for the VM of a volume whose checkpoints come from the primary.</param>
    private sealed class VmDevice(SecondaryReplica replica, Follower? viewer) : IMultiClientDevice, IClientDevice
    {
        private volatile bool hasEnded;

        public IClientDevice OpenClient() => new VmDevice(replica, viewer);

        /// <summary>A dead VM's write that waits for space must not enter the next epoch.</summary>
        public void End() => hasEnded = true;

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
            // A full buffer drops the checkpoint without waiting for reads.
            status = HoldsCheckpoint && !replica.buffers!.IsLost ? status : BlockStatus.Shutdown;
            replica.gate.Exit();

            // After a failed flush the disk may return older content.
            return replica.disk is ILocalDisk { FlushFailure: not BlockStatus.Ok } ? BlockStatus.IoError : status;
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

        private bool HoldsCheckpoint => replica.serving == Serving.Replicating && replica.HoldsCheckpoint && replica.Follower == viewer;

        private bool MayWrite() => !hasEnded && !replica.IsResyncing && replica.CheckBeforeWrite();

        /// <summary>Zeroes take less than a byte of tables per grain, and data only for the partial grains at both ends.</summary>
        private static long SpaceFor(IOverlayDevice active, BlockRange range, bool zeroes)
        {
            long bytes = range.ExpandTo(active.GrainBytes, active.LengthBytes).Length;
            return zeroes ? Math.Min(bytes, (2L * active.GrainBytes) + (bytes / active.GrainBytes)) : bytes;
        }

        /// <summary>True if a write needs no new space. A grain that was only zeroed has none yet.</summary>
        private static async ValueTask<bool> HoldsDataAsync(IOverlayDevice active, BlockRange range)
        {
            List<BlockExtent> extents = [];
            return await active.GetExtentsAsync(range, extents) == BlockStatus.Ok
                && extents.Where(e => e.Kind == ExtentKind.Data).Sum(e => e.Range.Length) == range.Length;
        }

        private async ValueTask<BlockStatus> WriteAsync(BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, bool zeroes)
        {
            if (replica.IsVmDiskReadOnly && viewer is null)
            {
                return BlockStatus.NotPermitted;
            }

            if (!zeroes && replica.buffers?.Pacer is { } pacer)
            {
                await pacer.AdmitAsync(range);
            }

            while (true)
            {
                CheckpointBuffers? buffers;
                using (await replica.gate.EnterScopeAsync())
                {
                    buffers = replica.buffers;
                    if (!HoldsCheckpoint || buffers is null || !MayWrite())
                    {
                        return BlockStatus.Shutdown;
                    }

                    if (replica.rotation.IsRecordInDoubt && !await replica.TryConfirmRecordAsync())
                    {
                        return BlockStatus.IoError;
                    }

                    long needed = SpaceFor(buffers.Active, range, zeroes);
                    bool isReserved = buffers.TryReserve(needed, replica.policy.LimitBytes);
                    if (isReserved || await HoldsDataAsync(buffers.Active, range))
                    {
                        BlockStatus status = await replica.view.WriteAsync(buffers, range, source, flags, zeroes);
                        buffers.EndReservation(isReserved ? needed : 0);
                        return status;
                    }
                }

                if (!await replica.WaitForSpaceAsync(buffers))
                {
                    replica.errors.Report(
                        ReplicationError.ActiveDisk, BlockStatus.NoSpace, $"the buffer is full: no space for {range} in the active disk");
                    return BlockStatus.NoSpace;
                }
            }
        }
    }
}
