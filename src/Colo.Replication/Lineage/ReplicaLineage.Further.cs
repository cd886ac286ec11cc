using Colo.Blocks;

namespace Colo.Replication;

// The primary's lineage with several secondaries. See COPIES.md.
public sealed partial class ReplicaLineage
{
    internal Absences Absent { get; } = new();

    /// <summary>Called before a promoted copy serves. The given nodes may have been secondaries beside it.</summary>
    internal void ExpectSurvivors(IEnumerable<string> nodes)
    {
        if (formerPrimary is var (generation, ranges) && Record is var own && own.Base == generation)
        {
            foreach (string node in nodes.Where(node => node != own.PeerNode))
            {
                Begin(new(node, NoGrains(), [generation], own.PeerSyncPoint, own.SyncPoint) { NeedsJournal = true }, Dirty, () => ranges);
            }
        }
    }

    /// <summary>The journal has every write that may not be durable on a peer. Call this before that peer stops getting flushes.</summary>
    /// <param name="uncopied">The rest of its resync, with the generation that names its disk meanwhile. Null if it was complete.</param>
    internal void BeginAbsence(
        string node, long syncPoint, (GenerationId Name, DirtyBitmap Grains)? uncopied, Func<IEnumerable<BlockRange>> more) =>
        Begin(
            new(node, NoGrains(), [Record.Current, uncopied?.Name ?? default], syncPoint),
            uncopied?.Grains,
            () => Journal.Narrow(Activity.HotOrCooling()).Concat(more()));

    /// <summary>The grains in which that copy may differ. Later writes are added while it is absent. Null if they are unknown.</summary>
    internal DirtyBitmap? DifferencesOf(string node, string peerNode, LineageReport peer)
    {
        if (Absent.Of(peerNode) is not { } absence || !absence.Describes(peer)
            || !(peer.Record.Target.IsNone || LineageComparison.IsKnown(Record, peer.Record.Target)))
        {
            return null;
        }

        foreach (BlockRange range in DirtyRangesOf(peer, node).Concat(absence.NeedsJournal ? peer.Journal! : []))
        {
            absence.Changed.Set(range);
        }

        return absence.Changed;
    }

    internal DirtyBitmap AllGrains()
    {
        DirtyBitmap all = NoGrains();
        all.SetAll();
        return all;
    }

    /// <summary>The copy's disk gets a new name, which only its absence knows. So a restarted primary compares the whole disk.</summary>
    internal ValueTask<LineageAnnouncement> BeginFurtherAttachAsync(
        long attachment, string node, string peerNode, LineageReport peer, DirtyBitmap differences) => ChangeAsync(async () =>
    {
        RequireAttachment(attachment);
        GenerationId name = newGeneration();
        Absence? known = Absent.Of(peerNode) is { } absence && absence.Changed == differences ? absence : null;
        Absent.Begin(new(peerNode, differences, [name, .. known?.Generations ?? []], known?.MinSyncPoint ?? record.SyncPoint));
        await WriteAsync(record.WithCopy(peerNode, record.Current).WithCopy(record.PeerNode, record.Current));
        return Announcement(node, peer, name, isEqual: false);
    });

    /// <summary>From now on, the log, the map and the sync points hold for this peer too.</summary>
    /// <param name="isAttached">Is asked under the lock, so that no later generation is stored with a peer that has left.</param>
    internal ValueTask NoteFurtherPeerAsync(FurtherPeer peer, bool needsVerify, Func<bool> isAttached) => ChangeAsync(() =>
        !isAttached() ? default : WriteAsync(record with
        {
            FurtherPeers = [.. record.FurtherPeers.Where(other => other.Node != peer.Node), peer],
            NeedsVerify = record.NeedsVerify || needsVerify,
        }));

    /// <summary>Any peer that was bound when the primary crashed or degraded can become its partner.</summary>
    internal ValueTask PairWithAsync(string peerNode) => ChangeAsync(() =>
        record.PairedWith(peerNode) is var next && next.PeerNode != record.PeerNode ? WriteAsync(next) : default);

    /// <summary>Begins a generation, as a rejoin does. Both IDs name the content of both disks until the peer has the new one.</summary>
    internal ValueTask<LineageAnnouncement> ContinueWithAsync(long attachment, string node, string peerNode, LineageReport? peer) =>
        ChangeAsync(async () =>
        {
            RequireAttachment(attachment);
            LineageRecord next = record.PairedWith(peerNode).LeavePeersExcept(peerNode);
            bool isComplete = peer?.Record is { Target.IsNone: true, MayBeIncomplete: false, HasInterruptedFlush: false };
            if (!isComplete || (peerNode, peer!.Record.Life, peer.Record.Current) != (next.PeerNode, next.PeerLife, next.Current))
            {
                throw new ReplicationException(ReplicationFault.WrongState, $"the copy on {peerNode} has changed since it was attached");
            }

            await WriteAsync(next.Begin(newGeneration()) with { UnchangedSince = next.Current });
            return Announcement(node, peer, record.Current, isEqual: true);
        });

    /// <summary>
    /// An attach gives the dirty map and the activity log to one peer, so the others that they cover get an absence. A primary with a new
    /// life may be a snapshot whose log lacks some writes.
    /// </summary>
    private void LeaveOthersBehind(string partner)
    {
        LineageRecord own = record;
        bool isCovered = !own.HasNewLife && (IsTracking || own.Attached);
        GenerationId[] generations = [own.Current, own.MapStart, .. own.History.TakeWhile(id => IsTracking && id != own.Base)];
        foreach (string node in own.PeerNodes.Where(node => isCovered && node != partner && Absent.Of(node) is null))
        {
            Begin(
                new(node, NoGrains(), generations, own.PeerSyncPoint, own.SyncPoint),
                Dirty,
                () => Journal.Narrow(own.Suspects.Union(own.AtRisk)));
        }
    }

    private void Begin(Absence absence, DirtyBitmap? grains, Func<IEnumerable<BlockRange>> ranges)
    {
        Absent.Begin(absence);
        if (grains is not null)
        {
            absence.Changed.UnionWith(grains);
        }

        foreach (BlockRange range in ranges())
        {
            absence.Changed.Set(range);
        }
    }

    private DirtyBitmap NoGrains() => new(LengthBytes, DirtyMapFile.GrainBytes);

    private void RequireAttachment(long attachment)
    {
        if (attachment != map.Attachment)
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the secondary was detached");
        }
    }
}
