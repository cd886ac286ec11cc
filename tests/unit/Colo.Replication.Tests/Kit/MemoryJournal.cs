using System.Collections.Immutable;
using Colo.Blocks;

namespace Colo.Replication.Tests.Kit;

public sealed class MemoryJournal : IJournalStore
{
    private JournalOwner? storedFor;
    private ImmutableList<BlockRange> stored = [];

    public MemoryJournal Copy() => new() { storedFor = storedFor, stored = stored };

    public IReadOnlyList<BlockRange>? Read(JournalOwner owner) => owner == storedFor ? stored : null;

    public void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges) => (storedFor, stored) = (owner, [.. ranges]);

    public void Append(BlockRange range) => stored = stored.Add(range);

    public void Delete() => storedFor = null;
}
