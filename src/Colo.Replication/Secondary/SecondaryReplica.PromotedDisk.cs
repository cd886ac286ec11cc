using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The guest's disk after a failover. It uses the buffers and the secondary disk during the commit, and only the disk afterwards. A flush
/// or FUA write during the commit waits for its end.
/// </summary>
public sealed partial class SecondaryReplica
{
    private sealed class PromotedDevice(SecondaryReplica replica) : IBlockDevice
    {
        public long LengthBytes => replica.disk.LengthBytes;

        public DeviceCapabilities Capabilities => replica.disk.Capabilities;

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            if (replica.serving == Serving.Promoted)
            {
                return replica.disk.ReadAsync(offsetBytes, destination);
            }

            BlockStatus refused = this.CheckRead(offsetBytes, destination.Length);
            return refused == BlockStatus.Ok ? SlowAsync() : new(refused);

            async ValueTask<BlockStatus> SlowAsync()
            {
                await replica.gate.EnterAsync();
                BlockStatus status = replica.serving switch
                {
                    Serving.Committing => await replica.failoverCommit!.ReadAsync(offsetBytes, destination),
                    Serving.Promoted => await replica.disk.ReadAsync(offsetBytes, destination),
                    _ => BlockStatus.Shutdown,
                };
                replica.gate.Exit();
                return status;
            }
        }

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (replica.serving == Serving.Promoted)
            {
                return replica.disk.WriteAsync(offsetBytes, source, flags);
            }

            BlockStatus refused = this.CheckWrite(offsetBytes, source.Length);
            return refused == BlockStatus.Ok ? SlowAsync() : new(refused);

            async ValueTask<BlockStatus> SlowAsync()
            {
                await replica.gate.EnterAsync();
                FailoverCommit? commit = replica.failoverCommit;
                BlockStatus status = replica.serving switch
                {
                    Serving.Committing => await commit!.WriteAsync(new(offsetBytes, source.Length), source, flags, zeroes: false),
                    Serving.Promoted => await replica.disk.WriteAsync(offsetBytes, source, flags),
                    _ => BlockStatus.Shutdown,
                };
                replica.gate.Exit();
                return await HasCommitMadeRoomAsync(status, commit)
                    ? await WriteAsync(offsetBytes, source, flags)
                    : await WhenDurableAsync(status, flags, commit);
            }
        }

        public async ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            BlockStatus status = this.CheckWrite(range.Offset, range.Length);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            await replica.gate.EnterAsync();
            FailoverCommit? commit = replica.failoverCommit;
            status = replica.serving switch
            {
                Serving.Committing when (flags & RequestFlags.FastOnly) != 0 => BlockStatus.NotSupported,
                Serving.Committing => await commit!.WriteAsync(range, default, flags, zeroes: true),
                Serving.Promoted => await replica.disk.WriteZeroesAsync(range, flags),
                _ => BlockStatus.Shutdown,
            };
            replica.gate.Exit();
            return await HasCommitMadeRoomAsync(status, commit)
                ? await WriteZeroesAsync(range, flags)
                : await WhenDurableAsync(status, flags, commit);
        }

        public async ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            BlockStatus status = this.CheckDiscard(range.Offset, range.Length);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            await replica.gate.EnterAsync();
            status = replica.serving switch
            {
                Serving.Committing => BlockStatus.Ok,
                Serving.Promoted => await replica.disk.DiscardAsync(range, flags),
                _ => BlockStatus.Shutdown,
            };
            replica.gate.Exit();
            return status;
        }

        public async ValueTask<BlockStatus> FlushAsync()
        {
            await replica.gate.EnterAsync();
            FailoverCommit? commit = replica.failoverCommit;
            BlockStatus status = replica.serving switch
            {
                Serving.Committing => BlockStatus.Ok,
                Serving.Promoted => await replica.disk.FlushAsync(),
                _ => BlockStatus.Shutdown,
            };
            replica.gate.Exit();
            return await WhenDurableAsync(status, RequestFlags.ForceUnitAccess, commit);
        }

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
        {
            if (replica.serving == Serving.Promoted)
            {
                return replica.disk.GetExtentsAsync(range, extents, maxExtents);
            }

            BlockStatus refused = replica.serving == Serving.Committing ? this.CheckRead(range.Offset, range.Length) : BlockStatus.Shutdown;
            if (refused == BlockStatus.Ok)
            {
                extents.Add(new(range, ExtentKind.Data));
            }

            return new(refused);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        /// <summary>A write that finds the buffer's medium full waits outside the gate. After the commit it needs no buffer.</summary>
        private static async ValueTask<bool> HasCommitMadeRoomAsync(BlockStatus status, FailoverCommit? commit) =>
            status == BlockStatus.NoSpace && commit is not null && await commit.Completion == BlockStatus.Ok;

        /// <summary>Must be called outside the gate, which the commit drains before it ends.</summary>
        private static async ValueTask<BlockStatus> WhenDurableAsync(BlockStatus status, RequestFlags flags, FailoverCommit? commit) =>
            commit is null || status != BlockStatus.Ok || (flags & RequestFlags.ForceUnitAccess) == 0 ? status : await commit.Completion;
    }
}
