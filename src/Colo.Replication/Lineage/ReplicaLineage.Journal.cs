using Colo.Blocks;

namespace Colo.Replication;

// A primary that has lost its journal takes that of its secondary. See RECOVERY.md, "The journal".
public sealed partial class ReplicaLineage
{
    /// <summary>The complete journal that this copy had as the secondary of that generation. Kept until the first resync ends.</summary>
    private (GenerationId Generation, IReadOnlyList<BlockRange> Ranges)? formerPrimary;

    /// <summary>
    /// The complete journal of this secondary before it was reopened, for example under a new term. The next announcement ends it.
    /// </summary>
    private ClosedJournal? closed;

    /// <summary>Call this when the secondary is closed, and pass the result to <see cref="Continue"/> of the next open.</summary>
    internal ClosedJournal? Close() => JournalOfPrimary() is { } ranges ? new(life, Record.Current, Record.SyncPoint, ranges) : null;

    internal void Continue(ClosedJournal? journal) => closed = journal;

    private IReadOnlyList<BlockRange>? JournalOfPrimary() => CompleteJournal()
        ?? (closed is { } last && (last.Life, last.Generation, last.SyncPoint) == (life, Record.Current, Record.SyncPoint)
            ? last.Ranges : null);

    /// <summary>With a map, the log also covers marks that were not synced. The journal does not name those.</summary>
    private void LoadJournal()
    {
        if (IsTracking || !record.Attached || !Journal.TryLoad(new(life, record.Current)))
        {
            Journal.StoreFor(null);
            if (Activity.Count + record.Suspects.Count + record.AtRisk.Count > 0)
            {
                Journal.AddWholeDisk();
            }
        }
    }

    private List<BlockRange>? CompleteJournal() =>
        Recent.IsJournalComplete && !IsTracking && !Journal.NamesWholeDisk ? Journal.Joined() : null;

    /// <summary>A journal from before a new life may be as old as a snapshot of the node, so it does not count.</summary>
    private void RecoverJournalFrom(string peerNode, LineageReport? peer)
    {
        if (record.HasNewLife)
        {
            Journal.AddWholeDisk();
        }

        if (Journal.NamesWholeDisk && peer?.Journal is { } ranges && record.WasLastPairedWith(peerNode, peer.Record.Current))
        {
            Journal.ReplaceWith(ranges);
        }
    }

    /// <summary>A former primary without a journal reports all its hot extents.</summary>
    private IEnumerable<BlockRange> DirtyRangesOf(LineageReport? peer, string node) =>
        peer?.Dirty is not { } dirty ? []
        : formerPrimary is var (generation, ranges) && peer.Record.WasLastPairedWith(node, generation)
            ? WriteJournal.Intersect([.. dirty.SetRanges()], ranges)
            : dirty.SetRanges();
}

internal sealed record ClosedJournal(string Life, GenerationId Generation, long SyncPoint, IReadOnlyList<BlockRange> Ranges);
