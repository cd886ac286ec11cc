namespace Colo.Replication;

/// <summary>
/// The copies to which a primary forwards its writes: the secondary and, during a move, the next one. Thread-safe. A peer that leaves the
/// list is stopped, and its link is closed. Only this class binds a peer or ends it.
/// </summary>
internal sealed class PeerList(OwnedTasks tasks)
{
    private readonly Lock gate = new();
    private volatile PeerReplica[] peers = [];

    /// <summary>The secondary comes first. The array never changes.</summary>
    public PeerReplica[] All => peers;

    public PeerReplica? Secondary => peers is [var first, ..] ? first : null;

    public PeerReplica? Next => peers is [_, var second] ? second : null;

    /// <summary>For a task that may outlive its peer. It must not reach the peers of a later attach.</summary>
    public PeerReplica[] Beside(PeerReplica peer) => peers is var now && now.Contains(peer) ? now : [peer];

    /// <summary>Adds the peer if the list holds only <paramref name="secondary"/>, or is empty if that is null.</summary>
    public bool TryAdd(PeerReplica peer, PeerReplica? secondary = null)
    {
        lock (gate)
        {
            tasks.Assert(peer.IsBound == (secondary is null), "a further peer begins unbound, and a secondary bound");
            bool fits = Secondary == secondary && Next is null;
            peers = fits ? [.. peers, peer] : peers;
            return fits;
        }
    }

    /// <summary>False if the peer has been dropped. After true, it cannot be dropped.</summary>
    public bool TryBind(PeerReplica next)
    {
        lock (gate)
        {
            return Next == next && (next.IsBound || next.TryEnter(PeerState.InSync));
        }
    }

    /// <summary>Removes a peer that cannot be promoted. False if it is bound or gone.</summary>
    public bool TryDrop(PeerReplica peer) => Close(Take(each => each == peer && !each.IsBound));

    /// <summary>Makes this peer the only one. False if it is gone.</summary>
    public bool TryKeepOnly(PeerReplica kept)
    {
        Close(Take(each => each != kept && peers.Contains(kept)));
        return Secondary == kept;
    }

    public void CloseAll() => Close(Take(_ => true));

    /// <summary>Undoes <see cref="TryAdd"/>. The caller still owns the link.</summary>
    public void Withdraw(PeerReplica peer) => Take(each => each == peer);

    private PeerReplica[] Take(Func<PeerReplica, bool> leaves)
    {
        lock (gate)
        {
            PeerReplica[] taken = [.. peers.Where(leaves)];
            Array.ForEach(taken, peer => peer.TryEnter(peer.IsBound ? PeerState.Detached : PeerState.Dropped));
            peers = [.. peers.Except(taken)];
            return taken;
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
