using System.Runtime.InteropServices;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.World;

/// <summary>Simulates the agent's JournalFile, in its real format.</summary>
internal class SimJournal(AgentParts parts) : IJournalStore
{
    private readonly JournalFormat format = new();

    public virtual IReadOnlyList<BlockRange>? Read(JournalOwner owner)
    {
        if (JournalFormat.Parse(owner, CollectionsMarshal.AsSpan(parts.Machine.Journal)) is not { } ranges)
        {
            return null;
        }

        parts.Coverage.Count("case:a restarted agent continues a journal");
        return ranges;
    }

    public virtual void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges)
    {
        if (!parts.Process.IsDead)
        {
            parts.World.Clearing.Keeps(parts.Machine, [.. ranges]);
        }

        byte[] content = new byte[JournalFormat.LengthOf(ranges.Length)];
        format.Begin(owner, ranges, content);
        Store([.. content]);
    }

    public virtual void Append(BlockRange range)
    {
        if (!parts.Process.IsDead && parts.Machine.Journal is { } stored)
        {
            Span<byte> content = stackalloc byte[JournalFormat.AppendBytes];
            CollectionsMarshal.SetCount(stored, (int)format.Append(range, content));
            stored.AddRange(content);
        }
    }

    public void Delete() => Store(null);

    private void Store(List<byte>? journal) => parts.Machine.Journal = parts.Process.IsDead ? parts.Machine.Journal : journal;
}
