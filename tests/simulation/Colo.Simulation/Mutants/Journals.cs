using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.World;

namespace Colo.Simulation.Mutants;

/// <summary>Bugs in the journals.</summary>
internal static class Journals
{
    public sealed class Replaced(ILineageStore inner, IJournalStore? journal) : WrappedLineage(inner)
    {
        public override IJournalStore? Journal => journal;
    }

    public sealed class NotAppended(AgentParts parts) : SimJournal(parts)
    {
        public override void Append(BlockRange range)
        {
        }
    }

    /// <summary>A flush also drops the writes that it did not cover.</summary>
    public sealed class Emptied(AgentParts parts) : SimJournal(parts)
    {
        public override void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges) => base.Replace(owner, []);
    }

    /// <summary>A commit reaches the local disk before the secondary has its range.</summary>
    public sealed class IntentNotSent(IReplicationLink inner) : WrappedLink(inner)
    {
        public override ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => new(BlockStatus.Ok);
    }

    /// <summary>Every sync point settles, also without a flush and with old writes in flight.</summary>
    public sealed class AlwaysSettled(IReplicationLink inner) : WrappedLink(inner)
    {
        public override ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => base.StoreSyncPointAsync(number, true);
    }

    /// <summary>A journal that has lost all its entries counts as empty.</summary>
    public sealed class CutIsEmpty(AgentParts parts) : SimJournal(parts)
    {
        private readonly Machine machine = parts.Machine;

        public override IReadOnlyList<BlockRange>? Read(JournalOwner owner) =>
            machine.Journal?.Count < JournalFormat.LengthOf(0) ? [] : base.Read(owner);
    }

    /// <summary>A journal that a power loss has erased counts as empty.</summary>
    public sealed class MissingIsEmpty(AgentParts parts) : SimJournal(parts)
    {
        public override IReadOnlyList<BlockRange> Read(JournalOwner owner) => base.Read(owner) ?? [];
    }
}
