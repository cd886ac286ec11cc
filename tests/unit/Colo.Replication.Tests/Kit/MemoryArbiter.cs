using Colo.Contracts;
namespace Colo.Replication.Tests.Kit;

/// <summary>An in-memory arbiter that can be made unreachable or slow, or lose its answers.</summary>
public sealed class MemoryArbiter(VolumeRecord first) : IArbiter
{
    private readonly Lock gate = new();
    private VolumeRecord record = first;
    private int reads;

    public VolumeRecord Record
    {
        get
        {
            lock (gate)
            {
                return record;
            }
        }
    }

    /// <summary>The operator moves the second copy.</summary>
    public void NameSecondary(string node)
    {
        lock (gate)
        {
            record = record with { Secondary = node, SecondaryState = SecondaryState.Syncing, Revision = record.Revision + 1 };
        }
    }

    /// <summary>Calls have no effect and get no answer.</summary>
    public bool IsSilent { get; set; }

    /// <summary>Updates are applied but get no answer.</summary>
    public bool LosesAnswers { get; set; }

    /// <summary>When set, each update waits for it first.</summary>
    public Func<Task>? Gate { get; set; }

    public int Updates { get; private set; }

    public int Reads => Volatile.Read(ref reads);

    public List<SecondaryState> History { get; } = [];

    public ValueTask<VolumeRecord?> ReadAsync(VolumeUid volume, CancellationToken token)
    {
        Interlocked.Increment(ref reads);
        return new(IsSilent ? null : Record);
    }

    public async ValueTask<RecordChange> TryUpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        if (Gate is not null)
        {
            await Gate().WaitAsync(token);
        }

        lock (gate)
        {
            Updates++;
            if (IsSilent)
            {
                return RecordChange.NoRecord;
            }

            if (record.Revision != expected.Revision)
            {
                return LosesAnswers ? RecordChange.NoRecord : new RecordChange(Done: false, record);
            }

            next.Term.ShouldBeGreaterThanOrEqualTo(record.Term);
            record = next with { Revision = record.Revision + 1 };
            History.Add(record.SecondaryState);
            return LosesAnswers ? RecordChange.NoRecord : new RecordChange(Done: true, record);
        }
    }

    /// <summary>A forced failover that accepts data loss.</summary>
    public void ForcePromotion()
    {
        lock (gate)
        {
            Promote(isForced: true);
        }
    }

    /// <summary>An ordinary failover. Returns false unless the secondary is InSync.</summary>
    public bool TryPromoteSecondary()
    {
        lock (gate)
        {
            if (record.SecondaryState != SecondaryState.InSync)
            {
                return false;
            }

            Promote(isForced: false);
            return true;
        }
    }

    private void Promote(bool isForced) =>
        record = record.TakenOver(record.Secondary, SecondaryState.Stale, isForced) with { Revision = record.Revision + 1 };
}
