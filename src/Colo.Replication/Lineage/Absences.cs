using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The grains in which a copy may differ from the primary's disk, if it returns in the state that is named here.</summary>
/// <param name="MinSyncPoint">A copy with a lower one was reverted to a snapshot.</param>
/// <param name="MaxSyncPoint">If the copy knows of a higher one, the primary was reverted.</param>
internal sealed record Absence(
    string Node, DirtyBitmap Changed, IReadOnlyList<GenerationId> Generations, long MinSyncPoint, long MaxSyncPoint = long.MaxValue)
{
    /// <summary>The copy may have writes of a former primary that this one never saw. Only its journal names them.</summary>
    public bool NeedsJournal { get; init; }

    public bool Describes(LineageReport peer) =>
        peer.Record is { IsRolledBack: false } copy && copy.SyncPoint >= MinSyncPoint && copy.PeerSyncPoint <= MaxSyncPoint
        && Generations.Any(id => !id.IsNone && (id == copy.Current || id == copy.Base || id == copy.UnchangedSince))
        && (!NeedsJournal || (peer.Journal is not null && copy.Target.IsNone));
}

/// <summary>The copies that are away and that the dirty map does not cover. Kept in memory. Thread-safe. See COPIES.md.</summary>
internal sealed class Absences
{
    private readonly Lock gate = new();
    private volatile Absence[] all = [];

    public bool IsEmpty => all.Length == 0;

    public Absence? Of(string node) => Array.Find(all, absence => absence.Node == node);

    /// <summary>Add the earlier writes afterwards. A concurrent write is then either marked, or found where they are taken from.</summary>
    public void Begin(Absence absence)
    {
        lock (gate)
        {
            all = [.. all.Where(other => other.Node != absence.Node), absence];
        }
    }

    /// <summary>Call this after the journal or the dirty map has the write, and before it starts.</summary>
    public void Mark(BlockRange range)
    {
        foreach (Absence absence in all)
        {
            absence.Changed.Set(range);
        }
    }

    public void KeepOnly(Func<string, bool> isKept)
    {
        lock (gate)
        {
            all = [.. all.Where(absence => isKept(absence.Node))];
        }
    }

    public void End(string node) => KeepOnly(other => other != node);
}
