using Colo.Contracts;
using Colo.Replication;

namespace Colo.Conformance.Tests.QemuReplication;

/// <summary>Keeps terms in memory.</summary>
internal sealed class MemoryTermStore : ITermStore
{
    private Term term = Term.None;

    public ValueTask<Term> ReadAsync() => new(term);

    public ValueTask WriteAsync(Term term)
    {
        this.term = term;
        return ValueTask.CompletedTask;
    }
}

/// <summary>An in-memory arbiter that only does compare-and-swap.</summary>
internal sealed class MemoryArbiter(VolumeRecord first) : IArbiter
{
    private readonly Lock guard = new();
    private VolumeRecord record = first;

    public ValueTask<VolumeRecord?> ReadAsync(VolumeUid volume, CancellationToken token)
    {
        lock (guard)
        {
            return new(record);
        }
    }

    public ValueTask<RecordChange> TryUpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        lock (guard)
        {
            if (expected.Revision != record.Revision)
            {
                return new(new RecordChange(Done: false, record));
            }

            record = next with { Revision = record.Revision + 1 };
            return new(new RecordChange(Done: true, record));
        }
    }
}
