using Colo.Blocks;

namespace Colo.Replication;

// Shortens the journal. A range leaves it by the rule of the activity log: both disks were flushed after its write had ended, and both
// copies have stored a sync point since.
public sealed partial class PrimaryReplica
{
    private async Task<bool> FlushAndStoreSyncPointAsync(PeerReplica secondary)
    {
        long? mark = MarkJournal(secondary);
        return await FlushAllAsync(secondary) && await StoreSyncPointAndDropAsync(secondary, mark);
    }

    /// <summary>Under load, the flushes of the <see cref="WritePacer"/> shorten the journal. No write waits for the sync point.</summary>
    private async Task FlushWindowOnBothAsync(PeerReplica secondary)
    {
        long? mark = lineage?.Journal.UnmarkedBytes >= options.JournalBytes ? MarkJournal(secondary) : null;
        if (await FlushAllAsync(secondary) && mark is not null)
        {
            tasks.Own(StoreSyncPointAndDropAsync(secondary, mark));
        }
    }

    /// <summary>Call this before a flush of both disks. Returns null while the copies differ in more than unflushed writes.</summary>
    private long? MarkJournal(PeerReplica secondary)
    {
        if (secondary is not { IsReadable: true, StoresSyncPoints: true }
            || lineage is not { IsTracking: false, Record: { Suspects: [], AtRisk: [] } })
        {
            return null;
        }

        long mark = lineage.Journal.Mark();

        // The flush may not cover a write that is in flight. One that fails is noted elsewhere before it leaves this list.
        List<BlockRange> held = [];
        inFlight.CopyTo(held);
        held.ForEach(lineage.Journal.Add);
        return outOfSync.HasAllContent && serve.State == ServeState.Replicating && Attached == secondary ? mark : null;
    }

    private async Task<bool> StoreSyncPointAndDropAsync(PeerReplica secondary, long? mark)
    {
        bool isStored = await TryStoreSyncPointAsync(secondary);
        if (isStored && mark is { } end)
        {
            lineage!.Journal.DropBefore(end);
        }

        return isStored;
    }
}
