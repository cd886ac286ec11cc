using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.World;

/// <summary>The journal of the checksums. <see cref="SimJournal"/> covers the format.</summary>
internal sealed class SimChecksumJournal(AgentParts parts) : IJournalStore
{
    public static List<BlockRange>? Read(Machine machine, JournalOwner owner) =>
        machine.ChecksumJournal is { } stored && stored.Owner == owner ? stored.Ranges : null;

    public IReadOnlyList<BlockRange>? Read(JournalOwner owner) => Read(parts.Machine, owner);

    public void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges) => Store((owner, [.. ranges]));

    public void Append(BlockRange range)
    {
        if (!parts.Process.IsDead)
        {
            parts.Machine.ChecksumJournal?.Ranges.Add(range);
        }
    }

    public void Delete() => Store(null);

    private void Store((JournalOwner, List<BlockRange>)? journal) =>
        parts.Machine.ChecksumJournal = parts.Process.IsDead ? parts.Machine.ChecksumJournal : journal;
}
