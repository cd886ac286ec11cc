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

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => replica.serving == Serving.Promoted
            ? replica.disk.ReadAsync(offsetBytes, destination)
            : ReadSlowAsync(offsetBytes, destination);

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            replica.serving == Serving.Promoted ? replica.disk.WriteAsync(offsetBytes, source, flags)
            : this.CheckWrite(offsetBytes, source.Length) is not BlockStatus.Ok and var refusal ? new(refusal)
            : WriteSlowAsync(new(offsetBytes, source.Length), source, flags, zeroes: false);

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            this.CheckWrite(range.Offset, range.Length) is not BlockStatus.Ok and var refusal
                ? new(refusal)
                : WriteSlowAsync(range, default, flags, zeroes: true);

        public async ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            using Scope inside = await replica.gate.EnterScopeAsync();
            return replica.serving switch
            {
                _ when this.CheckDiscard(range.Offset, range.Length) is not BlockStatus.Ok and var refusal => refusal,
                Serving.Committing => BlockStatus.Ok,
                Serving.Promoted => await replica.disk.DiscardAsync(range, flags),
                _ => BlockStatus.Shutdown,
            };
        }

        public async ValueTask<BlockStatus> FlushAsync()
        {
            FailoverCommit? commit;
            using (await replica.gate.EnterScopeAsync())
            {
                if (replica.serving != Serving.Committing)
                {
                    return replica.serving == Serving.Promoted ? await replica.disk.FlushAsync() : BlockStatus.Shutdown;
                }

                commit = replica.failoverCommit;
            }

            return await commit!.Completion;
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

        private async ValueTask<BlockStatus> ReadSlowAsync(long offsetBytes, Memory<byte> destination)
        {
            using Scope inside = await replica.gate.EnterScopeAsync();
            return replica.serving switch
            {
                _ when this.CheckRead(offsetBytes, destination.Length) is not BlockStatus.Ok and var refusal => refusal,
                Serving.Committing => await replica.failoverCommit!.ReadAsync(offsetBytes, destination),
                Serving.Promoted => await replica.disk.ReadAsync(offsetBytes, destination),
                _ => BlockStatus.Shutdown,
            };
        }

        private async ValueTask<BlockStatus> WriteSlowAsync(BlockRange range, ReadOnlyMemory<byte> source, RequestFlags flags, bool zeroes)
        {
            FailoverCommit? commit;
            BlockStatus status;
            using (await replica.gate.EnterScopeAsync())
            {
                commit = replica.failoverCommit;
                status = replica.serving switch
                {
                    Serving.Committing when zeroes && (flags & RequestFlags.FastOnly) != 0 => BlockStatus.NotSupported,
                    Serving.Committing => await commit!.WriteAsync(range, source, flags, zeroes),
                    Serving.Promoted when zeroes => await replica.disk.WriteZeroesAsync(range, flags),
                    Serving.Promoted => await replica.disk.WriteAsync(range.Offset, source, flags),
                    _ => BlockStatus.Shutdown,
                };
            }

            // These wait outside the gate, which the commit drains. After its end, a write needs no space in the buffers.
            if (status == BlockStatus.NoSpace && commit is not null && await commit.Completion == BlockStatus.Ok)
            {
                return await WriteSlowAsync(range, source, flags, zeroes);
            }

            bool waits = status == BlockStatus.Ok && (flags & RequestFlags.ForceUnitAccess) != 0;
            return waits && commit is not null ? await commit.Completion : status;
        }
    }
}
