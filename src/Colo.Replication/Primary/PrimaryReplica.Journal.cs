using Colo.Blocks;

namespace Colo.Replication;

// Shortens the journal. A range leaves it by the rule of the activity log: both disks were flushed after its write had ended, and both
// copies have stored a sync point since.
public sealed partial class PrimaryReplica
{
    private Task<bool> FlushAndStoreSyncPointAsync(PeerReplica secondary)
    {
        JournalMark? mark = MarkJournal(secondary);
        return StoreSyncPointAndDropAsync(secondary, FlushAllAsync(secondary), mark);
    }

    /// <summary>Under load, the flushes of the <see cref="WritePacer"/> shorten the journal. No write waits for the sync point.</summary>
    private Task<bool> FlushWindowOnBothAsync(PeerReplica secondary)
    {
        // A slow sync point must not get a queue behind it.
        bool isDue = lineage.Journal.UnmarkedBytes >= options.JournalBytes && secondary.StoringSyncPoint.CurrentCount > 0;
        JournalMark? mark = isDue ? MarkJournal(secondary) : null;
        Task<bool> flushed = FlushAllAsync(secondary);
        if (mark is not null)
        {
            tasks.Own(StoreSyncPointAndDropAsync(secondary, flushed, mark));
        }

        return flushed;
    }

    /// <summary>Call this before a flush of both disks. Returns null while the copies differ in more than unflushed writes.</summary>
    private JournalMark? MarkJournal(PeerReplica secondary)
    {
        if (secondary is not { IsComplete: true, HasLineage: true }
            || lineage is not { IsTracking: false, Record: { Suspects: [], AtRisk: [] } })
        {
            return null;
        }

        JournalMark mark = new(lineage.Journal.Mark(), quorum.EndedRequests(), disk.NowWith(secondary));

        // The flush may not cover a write that is in flight. One that fails is noted elsewhere before it leaves this list.
        List<BlockRange> held = [];
        inFlight.CopyTo(held);
        held.ForEach(lineage.Journal.Add);
        return outOfSync.HasAllContent && serve.State == ServeState.Replicating && Attached == secondary ? mark : null;
    }

    private async Task<bool> StoreSyncPointAndDropAsync(PeerReplica secondary, Task<bool> flushed, JournalMark? mark)
    {
        bool isStored = await flushed && await TryStoreSyncPointAsync(secondary, mark?.EndedRequests);
        if (isStored && mark is { } end)
        {
            tasks.Assert(end.Made.IsSettled, "a range leaves the journal only after a flush of both disks and a sync point");
            lineage.Journal.DropBefore(end.Position);
        }

        return isStored;
    }

    private readonly record struct JournalMark(long Position, long EndedRequests, Moment Made);
}
