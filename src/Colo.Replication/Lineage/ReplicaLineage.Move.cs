namespace Colo.Replication;

/// <summary>The primary's lineage during a move of its secondary.</summary>
public sealed partial class ReplicaLineage
{
    /// <summary>Stores nothing. No map starts at the announced generation, so an interrupted move begins again.</summary>
    internal LineageAnnouncement AnnouncementForNextPeer(string node, LineageReport peer) =>
        Announcement(node, peer, from: newGeneration(), isEqual: false);

    internal ValueTask NoteNextPeerAsync(long attachment, NextPeer next) => ChangeAsync(() =>
    {
        RequireAttachment(attachment);
        return record.NextPeer == next ? default : WriteAsync(record with { NextPeer = next });
    });

    /// <summary>Completes a move if the record has named the next secondary, and the primary then crashed or degraded.</summary>
    internal ValueTask AdoptIfNextPeerAsync(string peerNode) => ChangeAsync(() =>
        record.NextPeer?.Node == peerNode ? WriteAsync(record.WithOnlyPeer(peerNode)) : default);

    /// <summary>Begins a generation, as a rejoin does. Writes continue meanwhile, so both IDs name the content of both disks.</summary>
    internal ValueTask<LineageAnnouncement> EndMoveAsync(long attachment, string node, string peerNode, LineageReport? peer) =>
        ChangeAsync(async () =>
        {
            RequireAttachment(attachment);
            LineageRecord next = record.WithOnlyPeer(peerNode);
            bool isComplete = peer?.Record is { Target.IsNone: true, MayBeIncomplete: false, HasInterruptedFlush: false };
            if (!isComplete || (peerNode, peer!.Record.Life, peer.Record.Current) != (next.PeerNode, next.PeerLife, next.Current))
            {
                throw new ReplicationException(ReplicationFault.WrongState, $"the copy on {peerNode} has changed since it was attached");
            }

            await WriteAsync(next.Begin(newGeneration()) with { UnchangedSince = next.Current });
            return Announcement(node, peer, record.Current, isEqual: true);
        });

    private void RequireAttachment(long attachment)
    {
        if (attachment != map.Attachment)
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the secondary was detached");
        }
    }
}
