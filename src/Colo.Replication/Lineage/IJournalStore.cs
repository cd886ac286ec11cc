using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Keeps a primary's journal beyond its process, but not beyond a reboot. Calls never overlap, and wait for no disk. After a failed write,
/// the store has no journal until the next <see cref="Replace"/>.
/// </summary>
public interface IJournalStore
{
    /// <summary>Returns null unless the store has a complete journal of this owner.</summary>
    IReadOnlyList<BlockRange>? Read(JournalOwner owner);

    /// <summary>Atomic, also if the process is killed.</summary>
    void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges);

    void Append(BlockRange range);

    void Delete();
}

/// <summary>
/// A journal is complete only for this state of a copy. A lost cache changes the life. A primary begins a generation before it writes.
/// </summary>
public readonly record struct JournalOwner(string Life, GenerationId Generation);
