namespace Colo.Replication;

/// <summary>A peer is *bound* if the record may name it. Its failure then degrades the primary. README.md shows the transitions.</summary>
internal enum PeerState
{
    /// <summary>A further peer gets a full copy. It is not bound, so its failure only drops it.</summary>
    Copying,

    /// <summary>That copy is complete and flushed, but lacks its checkpoint.</summary>
    Copied,

    /// <summary>The secondary is being overwritten, and the record says Syncing.</summary>
    Resyncing,

    /// <summary>It has every acknowledged write. The primary has crashed, and copies from it what may differ.</summary>
    Recopying,

    /// <summary>A recopy cannot end, because the primary's disk rejects its writes.</summary>
    Stalled,

    /// <summary>It has every acknowledged write, and no write is acknowledged without it.</summary>
    InSync,

    /// <summary>It has left before it was bound. Like Detached, this is final.</summary>
    Dropped,

    Detached,
}
