namespace Colo.Replication;

/// <summary>
/// The copies to which a primary forwards its writes: the partner and any further peers. Thread-safe. A peer that leaves is stopped, and
/// its link is closed. Only this class binds a peer or ends it.
/// </summary>
/// <param name="beginAbsence">Called once for each peer that the dirty map may not cover, while it is still listed.</param>
internal sealed class PeerList(OwnedTasks tasks, Action<PeerReplica> beginAbsence)
{
    private readonly Lock gate = new();
    private volatile PeerReplica[] peers = [];

    /// <summary>The partner comes first. The array never changes.</summary>
    public PeerReplica[] All => peers;

    public PeerReplica? Partner => peers is [var first, ..] ? first : null;

    /// <summary>All leaving peers end together.</summary>
    public PeerReplica? Leaving => Array.Find(peers, static peer => peer.State == PeerState.Leaving);

    public PeerReplica? On(string node) => Array.Find(peers, peer => peer.Link.PeerNode == node);

    /// <summary>For a task that may outlive its peer. It must not reach the peers of a later attach.</summary>
    public PeerReplica[] Beside(PeerReplica peer) => peers is var now && now.Contains(peer) ? now : [peer];

    /// <param name="partner">Must still be the partner. Null makes the peer the partner.</param>
    public bool TryAdd(PeerReplica peer, PeerReplica? partner = null)
    {
        lock (gate)
        {
            tasks.Assert(peer.IsBound == (partner is null), "a further peer begins unbound, and a partner bound");
            bool fits = Partner == partner && Leaving is null;
            peers = fits ? [.. peers, peer] : peers;
            return fits;
        }
    }

    /// <summary>False if the peer has been dropped. After true, it cannot be dropped.</summary>
    public bool TryBind(PeerReplica further)
    {
        lock (gate)
        {
            return further.TryEnter(PeerState.InSync);
        }
    }

    /// <summary>Removes a peer that cannot be promoted. False if it is bound or gone.</summary>
    public bool TryDrop(PeerReplica peer) => Close(Take(each => each == peer && !each.IsBound));

    public void DropUnbound() => Close(Take(each => !each.IsBound));

    /// <summary>Makes another peer in sync the partner, and lets all others leave. Returns that peer, or null if there is none.</summary>
    public PeerReplica? TryLeave(PeerReplica failed, Func<string, bool> isRecordedInSync)
    {
        PeerReplica? kept;
        PeerReplica[] stopped;
        lock (gate)
        {
            kept = Array.Find(peers, peer => peer != failed && peer.State == PeerState.InSync && isRecordedInSync(peer.Link.PeerNode));
            if (kept is null || failed.State != PeerState.InSync)
            {
                return null;
            }

            stopped = [.. peers.Where(peer => peer != kept)];
            foreach (PeerReplica peer in stopped)
            {
                beginAbsence(peer);
                End(peer, peer.IsBound ? PeerState.Leaving : PeerState.Dropped);
            }

            peers = [kept, .. stopped.Where(peer => peer.IsBound)];
        }

        Close(stopped);
        return kept;
    }

    /// <summary>Call this when the leaving peers cannot be promoted any more. The requests that wait for them continue.</summary>
    public void ExcuseLeaving(PeerReplica kept)
    {
        lock (gate)
        {
            if (Partner == kept)
            {
                PeerReplica[] left = peers[1..];
                peers = [kept];
                Array.ForEach(left, peer => End(peer, PeerState.Dropped));
            }
        }
    }

    public void CloseAll() => Close(Take(_ => true));

    /// <summary>Undoes <see cref="TryAdd"/>. The caller still owns the link.</summary>
    public void Withdraw(PeerReplica peer) => Take(each => each == peer);

    private static void End(PeerReplica peer, PeerState state)
    {
        peer.TryEnter(state);
        if (state != PeerState.Leaving)
        {
            peer.Excused.TrySetResult(state == PeerState.Dropped);
        }
    }

    /// <summary>Returns those whose links are still open.</summary>
    private PeerReplica[] Take(Func<PeerReplica, bool> leaves)
    {
        lock (gate)
        {
            PeerReplica[] taken = [.. peers.Where(leaves)];
            PeerReplica[] open = [.. taken.Where(peer => peer.State != PeerState.Leaving)];
            Array.ForEach([.. open.Where(peer => peer != Partner)], beginAbsence);
            peers = [.. peers.Except(taken)];
            Array.ForEach(taken, peer => End(peer, peer.IsBound ? PeerState.Detached : PeerState.Dropped));
            return open;
        }
    }

    private bool Close(PeerReplica[] taken)
    {
        foreach (PeerReplica peer in taken)
        {
            peer.Stop();

            // Closing completes the pending forwards. That is slow if the peer hangs, so only the primary's disposal waits for it.
            tasks.Own(Task.Run(async () => await peer.Link.DisposeAsync()));
        }

        return taken.Length > 0;
    }
}
