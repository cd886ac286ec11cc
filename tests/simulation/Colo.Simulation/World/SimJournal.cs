using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.World;

/// <summary>Simulates the agent's JournalFile.</summary>
internal class SimJournal(AgentParts parts) : IJournalStore
{
    public virtual IReadOnlyList<BlockRange>? Read(JournalOwner owner)
    {
        if (parts.Machine.Journal is not { } stored || stored.Owner != owner)
        {
            return null;
        }

        parts.Coverage.Count("case:a restarted agent continues a journal");
        return [.. stored.Ranges];
    }

    public virtual void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges)
    {
        if (!parts.Process.IsDead)
        {
            parts.World.Clearing.Keeps(parts.Machine, [.. ranges]);
        }

        Store((owner, [.. ranges]));
    }

    public virtual void Append(BlockRange range) => (parts.Process.IsDead ? null : parts.Machine.Journal)?.Ranges.Add(range);

    public void Delete() => Store(null);

    private void Store((JournalOwner, List<BlockRange>)? journal) =>
        parts.Machine.Journal = parts.Process.IsDead ? parts.Machine.Journal : journal;
}
