using Colo.Contracts;

namespace Colo.Replication;

// The status of each secondary.
public sealed partial class PrimaryRole
{
    /// <summary>The first attached copy, or one that can be rejoined, or the one that the control plane has named last.</summary>
    private PeerSpec? Partner
    {
        get
        {
            string? attached = replica.Peers.FirstOrDefault()?.Node;
            return metadata.Current.KnownPeers.FirstOrDefault(peer => attached is not null ? peer.Node == attached
                : replica.Record?.IsInSync(peer.Node) ?? peer.Node == replica.Lineage.PeerNode) ?? metadata.Current.Spec.Peer;
        }
    }

    /// <summary>A leaving copy counts, because a new connection must wait until it has left.</summary>
    private bool IsAttached(string node) =>
        replica.ServeState == ServeState.Replicating && (replica.Peers.Any(peer => peer.Node == node) || replica.LeaveReason is not null);

    /// <summary>A call for another secondary may replace the peer in the spec while this one is being attached.</summary>
    private Task RememberAsync(PeerSpec peer) =>
        replica.Record is { OtherSecondaries.Count: > 0 } record && metadata.Current.Peers?.Contains(peer) != true
            ? metadata.UpdateAsync(known => known.Knowing(peer, record))
            : Task.CompletedTask;

    private IEnumerable<PeerReport> ReportPeers()
    {
        PeerProgress[] attached = replica.ServeState == ServeState.Replicating ? [.. replica.Peers] : [];
        foreach (PeerProgress peer in attached)
        {
            ResyncReport? resync = ProtoMapping.ToProto(peer.Resync);
            yield return new()
            {
                Node = peer.Node,
                Connected = true,
                Complete = peer.IsInSync,
                Candidate = replica.StaysInSync(peer.Node),
                Resync = resync,
                ResyncedBytes = peer.Resync?.TotalBytes ?? 0,
                BytesOutOfSync = peer.IsInSync || resync is null ? 0 : resync.TotalBytes - resync.DoneBytes,
            };
        }

        foreach (string node in (replica.Record?.Secondaries ?? []).Select(copy => copy.Node).Except(attached.Select(peer => peer.Node)))
        {
            ConnectionStatus.Link link = links.To(node);
            PeerReport report = new()
            {
                Node = node,
                Rejected = link.IsRejected,
                Candidate = replica.StaysInSync(node),
                AttachFailure = link.AttachFailure ?? replica.ReasonOfDeparture(node)
                    ?? link.Failure,
            };
            if (replica.BytesMissingOn(node) is { } missing)
            {
                report.BytesOutOfSync = missing;
            }

            yield return report;
        }
    }
}
