namespace Colo.Replication;

/// <summary>No write is acknowledged without a *bound* peer until the record has changed. README.md shows the transitions.</summary>
internal enum PeerState
{
    /// <summary>A further peer is being overwritten. It is not bound, so its failure only drops it.</summary>
    Copying,

    /// <summary>The partner is being overwritten, and the record says Syncing.</summary>
    Resyncing,

    /// <summary>It has every acknowledged write. The primary has crashed, and copies from it what may differ.</summary>
    Recopying,

    /// <summary>A recopy cannot end, because the primary's disk rejects its writes.</summary>
    Stalled,

    /// <summary>It has every acknowledged write, and no write is acknowledged without it.</summary>
    InSync,

    /// <summary>Its link is closed, and another peer stays. Requests wait until it cannot be promoted.</summary>
    Leaving,

    /// <summary>The primary goes on replicating without it. Like Detached, this is final.</summary>
    Dropped,

    Detached,
}
