using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

internal static class Moves
{
    /// <summary>The primary forwards no writes to the next secondary, although the record may name it.</summary>
    public sealed class BoundPeerSkipped(IReplicationLink link, AgentParts parts) : WrappedLink(link)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            parts.Machine.Agent?.Volume.Primary?.Replica.Move is { State: MoveState.Bound } move && move.Node == PeerNode
                ? new(BlockStatus.Ok)
                : base.WriteAsync(offsetBytes, source, flags);
    }

    /// <summary>The record names the new copy before that is complete.</summary>
    public sealed class SwappedEarly : Mutant
    {
        public override IVolumeRecordStore Wrap(IVolumeRecordStore record) => new WrappedUpdates(record, (_, next, ask) =>
            ask(next.NextSecondary.Length > 0 ? next with { Secondary = next.NextSecondary, NextSecondary = "" } : next));
    }

    /// <summary>The former secondary is detached before the new copy is built.</summary>
    public sealed class DetachedFirst : Mutant
    {
        public override object Change(object call) =>
            call is MoveSecondaryRequest { Step: MoveStep.Copy } move ? new DetachSecondaryRequest { Volume = move.Volume } : call;
    }
}
