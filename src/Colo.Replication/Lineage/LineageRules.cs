using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// The legal changes of a <see cref="LineageRecord"/>. Each rule judges only what changes, because the former record may come from a
/// restored file or a faulty peer.
/// </summary>
internal static class LineageRules
{
    /// <summary>For every change that a copy makes by itself.</summary>
    public static void Check(LineageRecord former, LineageRecord next)
    {
        CheckGenerations(former, next);
        CheckMap(former, next);
        CheckPeer(former, next);
        CheckLosses(former, next);
    }

    /// <summary>An announcement replaces most of the record with that of the primary.</summary>
    public static void CheckAnnounced(LineageRecord former, LineageRecord next)
    {
        Invariant.Assert(next is { Base.IsNone: true, Attached: false, ServedAlone: false }, "a secondary has no writes of its own");
        GenerationId complete = former.Target.IsNone ? former.Current : former.BeforeResync.ElementAtOrDefault(0);
        Invariant.Assert(
            next.Target.IsNone || next.BeforeResync.ElementAtOrDefault(0) == complete, "a resync remembers the last complete generation");
    }

    private static void CheckGenerations(LineageRecord former, LineageRecord next)
    {
        bool isSame = next.Current == former.Current;
        Invariant.Assert(next.Term >= former.Term || former.Current.IsNone, "the term of a content never falls");
        Invariant.Assert(next.Term == former.Term || !isSame, "a new term begins a generation");
        Invariant.Assert(next.Term == former.Term || former.Target.IsNone, "a partly resynced copy begins no term");
        Invariant.Assert(
            isSame || next.Current.IsNone || next.Current == former.Target || IsNew(former, next.Current), "a generation never returns");
        Invariant.Assert(isSame || former.Current.IsNone || next.History.Contains(former.Current), "the history has the last generation");
        Invariant.Assert(
            next.UnchangedSince.IsNone || next.UnchangedSince == former.UnchangedSince || next.UnchangedSince == former.Current,
            "only the last generation has the same content as a new one");
        Invariant.Assert(
            next.Target.IsNone || next.Target == former.Target || next.Current.IsNone, "an unannounced resync erases the generation");
        Invariant.Assert(
            former.Target.IsNone || !next.Target.IsNone || next.Current.IsNone || next.Current == former.Target || !next.Base.IsNone,
            "a resync ends with the announced generation, or is rolled back under a map");
        Invariant.Assert(
            next.Writes > former.Writes || (isSame && next.Base == former.Base && next.Target == former.Target),
            "a change of the content invalidates earlier reports");
    }

    private static void CheckMap(LineageRecord former, LineageRecord next)
    {
        bool isSame = next.Current == former.Current && !next.Current.IsNone;
        Invariant.Assert(
            next.Base.IsNone || next.Base == former.MapStart || (next.Attached && IsNew(former, next.Base)),
            "a map begins at the oldest generation that the peer may have, or with a full copy");
        Invariant.Assert(!isSame || next.Base.IsNone || next.Base == former.Base, "a new map begins a generation");
        Invariant.Assert(
            !isSame || former.Base.IsNone || !next.Base.IsNone || next is { ServedAlone: false, Suspects: [], AtRisk: [] },
            "a map ends only when both copies are equal");
        Invariant.Assert(
            former.Suspects.Count == 0 || next.Suspects.Count > 0 || isSame || next.Current.IsNone || !next.Base.IsNone,
            "a new generation forgets the extents in doubt only if a map has them");
        Invariant.Assert(!former.ServedAlone || next.ServedAlone || next.Base.IsNone, "a copy has served alone until its map ends");
        Invariant.Assert(
            former.ServedAlone || !next.ServedAlone || next.UnchangedSince.IsNone, "a copy that serves alone leaves its former content");
    }

    private static void CheckPeer(LineageRecord former, LineageRecord next)
    {
        bool isRaised = next.SyncPoint > former.SyncPoint;
        Invariant.Assert(
            next.SyncPoint >= former.SyncPoint || next.Losses.AcceptedDisk != former.Losses.AcceptedDisk,
            "a sync point falls only when a user accepts the disk");
        Invariant.Assert(
            next.PeerSyncPoint == former.PeerSyncPoint || next.PeerSyncPoint <= next.SyncPoint,
            "a copy has each sync point that it knows its peer to have");
        Invariant.Assert(former.Attached || !next.Attached || isRaised, "an attach raises the sync point");
        Invariant.Assert(
            !former.Attached || next.Attached || next.Current != former.Current || next.Current.IsNone,
            "a primary that loses its secondary begins a generation");
        Invariant.Assert(
            isRaised || former.PeerNodes.Contains(next.PeerNode), "only an attach or a further peer replaces the partner");
        Invariant.Assert(
            isRaised || ((next.HasNewLife || !former.HasNewLife) && (next.HasRebooted || !former.HasRebooted)),
            "only an attach shows that a node was not reverted");
    }

    private static void CheckLosses(LineageRecord former, LineageRecord next)
    {
        bool hasLostCache = former.Life.Length > 0 && next.Life != former.Life;
        bool isGivenUp = next.Losses.LastUnrecovered == next.Losses.Count;
        Invariant.Assert(next.Losses.Count - former.Losses.Count == (hasLostCache ? 1 : 0), "each lost cache gets the next number");
        Invariant.Assert(!hasLostCache || next.HasNewLife, "a copy with a new life may be reverted");
        Invariant.Assert(
            !former.MayMissWrites || next.MayMissWrites || isGivenUp || (next.Current == former.Current && next.Suspects.Count == 0),
            "missing writes are copied back, or counted as lost");
        Invariant.Assert(
            next.Guests.Token >= former.Guests.Token && next.Guests.RevokedBelow >= former.Guests.RevokedBelow
                && next.Guests.DroppedFollower >= former.Guests.DroppedFollower,
            "a fenced guest stays fenced");
    }

    private static bool IsNew(LineageRecord record, GenerationId id) => id != record.Current && !record.History.Contains(id);
}
