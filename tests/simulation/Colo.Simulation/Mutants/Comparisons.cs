using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

/// <summary>Planted bugs in the comparison of a resync.</summary>
internal static class Comparisons
{
    /// <summary>The digests cover only the first half of each grain. The second half always looks like the primary's.</summary>
    public sealed class WeakDigests(IReplicationLink inner, AgentParts parts) : WrappedLink(inner)
    {
        public override ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token) =>
            new(new DigestDevice(new HalfOwn(Inner, parts)));
    }

    /// <summary>A resync flushes the secondary only if it has written to it.</summary>
    public sealed class EqualNotFlushed(IReplicationLink inner, AgentParts parts) : WrappedLink(inner)
    {
        private bool hasCompared;
        private bool hasWritten;

        public override ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token)
        {
            hasCompared = true;
            return base.OpenDigestsAsync(token);
        }

        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            hasWritten = true;
            return base.WriteAsync(offsetBytes, source, flags);
        }

        public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
        {
            hasWritten = true;
            return base.WriteZeroesAsync(range, flags);
        }

        public override ValueTask<BlockStatus> FlushAsync() =>
            hasCompared && !hasWritten && parts.Machine.Agent?.Volume.Primary?.Replica.ResyncProgress is { State: ResyncState.Copying }
                ? new(BlockStatus.Ok)
                : base.FlushAsync();
    }

    private sealed class HalfOwn(IBlockDevice secondary, AgentParts parts) : WrappedDevice(secondary)
    {
        public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            const int Half = GrainDigests.GrainBytes / 2;
            BlockStatus status = await base.ReadAsync(offsetBytes, destination);
            for (int at = Half; at < destination.Length; at += GrainDigests.GrainBytes)
            {
                parts.Machine.Medium?.Read(offsetBytes + at, destination.Span.Slice(at, Half));
            }

            return status;
        }
    }
}
