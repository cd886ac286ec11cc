using Colo.Contracts;

namespace Colo.Replication;

// The status of each secondary.
public sealed partial class PrimaryRole
{
    /// <summary>The first attached copy, or the one that the control plane has named last.</summary>
    private PeerSpec? Partner => metadata.Current is var known && replica.Peers.FirstOrDefault() is { } first
        ? known.KnownPeers.FirstOrDefault(peer => peer.Node == first.Node) ?? known.Spec.Peer
        : known.Spec.Peer;

    /// <summary>A leaving copy counts, because a new connection must wait until it has left.</summary>
    private bool IsAttached(string node) =>
        replica.ServeState == ServeState.Replicating && (replica.Peers.Any(peer => peer.Node == node) || replica.LeaveReason is not null);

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
                Node = node, Rejected = link.IsRejected, AttachFailure = link.AttachFailure ?? replica.ReasonOfDeparture(node)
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
