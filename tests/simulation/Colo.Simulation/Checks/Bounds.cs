using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>Invariant 12: requests in flight, buffers and the history stay within their limits.</summary>
internal static class Bounds
{
    private const string Promise = "12 memory is bounded";

    /// <summary>Called at random times.</summary>
    public static void Check(SimWorld world, Machine machine)
    {
        if (machine.Lineage is { Record.History.Count: > LineageRecord.MaxHistory and var generations })
        {
            world.Violated(new(Promise, $"{machine.Node}: {generations} former generations"));
        }

        if (machine.Agent?.Volume.Secondary?.Replica is { } secondary)
        {
            // The limit is tested before each copy, so the requests in flight may exceed it.
            long most = world.Profile.BufferBytes
                + (world.Profile.ServerRequests * (long)Math.Max(world.Profile.ResyncChunkBytes, 64 << 10)) + (128 << 10);
            if (secondary.BufferedBytes > most)
            {
                world.Violated(new(Promise, $"{machine.Node} buffers {secondary.BufferedBytes} bytes of {world.Profile.BufferBytes}"));
            }

            world.Coverage.Count(
                secondary.BufferedBytes > world.Profile.BufferBytes * 3 / 4 ? "check:12 buffers nearly full" : "check:12 buffers");
        }
    }

    /// <summary>Checks the number of concurrent requests that an NBD server passes to a device.</summary>
    public sealed class Counted(IBlockDevice inner, AgentParts parts, string what) : WrappedDevice(inner)
    {
        private int inFlight;

        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            CountAsync(Enter(), base.ReadAsync(offsetBytes, destination));

        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            CountAsync(Enter(), base.WriteAsync(offsetBytes, source, flags));

        public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            CountAsync(Enter(), base.WriteZeroesAsync(range, flags));

        public override ValueTask<BlockStatus> FlushAsync() => CountAsync(Enter(), base.FlushAsync());

        private bool Enter()
        {
            int most = parts.Profile.ServerRequests * NbdConnections;
            if (++inFlight > most)
            {
                parts.World.Violated(new(Promise, $"{parts.Node}: {inFlight} requests with the {what}, {most} are allowed"));
            }

            parts.Coverage.Count(inFlight == parts.Profile.ServerRequests ? "check:12 as many requests as allowed" : "check:12 requests");
            return true;
        }

        /// <summary>A half-open connection may still have requests when the next one opens.</summary>
        private const int NbdConnections = 2;

        private async ValueTask<BlockStatus> CountAsync(bool entered, ValueTask<BlockStatus> asked)
        {
            BlockStatus status = await asked;
            inFlight -= entered ? 1 : 0;
            return status;
        }
    }
}
