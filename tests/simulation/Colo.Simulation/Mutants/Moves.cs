using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

internal static class Moves
{
    /// <summary>The primary forwards no writes to a further peer in sync.</summary>
    public sealed class BoundPeerSkipped(IReplicationLink link, AgentParts parts) : WrappedLink(link)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            parts.World.Arbiter.Record?.IsInSync(PeerNode) == true && parts.Machine.Lineage?.Record.PeerNode != PeerNode
                ? new(BlockStatus.Ok)
                : base.WriteAsync(offsetBytes, source, flags);
    }

    /// <summary>The former secondary is removed before the new copy is in sync.</summary>
    public sealed class SwappedEarly : Mutant
    {
        public override IVolumeRecordStore Wrap(IVolumeRecordStore record) => new WrappedUpdates(record, (_, next, ask) =>
            ask(next.NextSecondary.Length > 0 ? next.Without(next.Secondary) with { NextSecondary = "" } : next));
    }

    /// <summary>The former secondary is detached before the new copy is built.</summary>
    public sealed class DetachedFirst : Mutant
    {
        public override object Change(object call, Replica replica) =>
            call is AttachSecondaryRequest attach && replica.Primary?.Replica.ServeState == ServeState.Replicating
                ? new DetachSecondaryRequest { Volume = attach.Volume }
                : call;
    }
}
