using Colo.Blocks;

namespace Colo.Replication;

public enum AttachMode
{
    /// <summary>Both replicas are known to be equal (both new, or in sync since before): nothing is copied.</summary>
    None,

    /// <summary>The record says Syncing until everything was copied.</summary>
    Full,

    /// <summary>A crashed primary copies what may differ from its InSync secondary. See RECOVERY.md, "The primary crashes".</summary>
    Recopy,

    /// <summary>The lineages decide whether nothing, the differences or everything is copied. An unknown lineage is rejected.</summary>
    Auto,

    /// <summary>Like Auto, for a secondary that is recorded as InSync. Fails with NeedsResync if it is not in sync.</summary>
    Rejoin,

    /// <summary>Copies what the dirty maps and activity logs of both sides name. It is a result of Auto and is never requested.</summary>
    Bitmap,
}

/// <summary>How a secondary is brought in sync.</summary>
/// <param name="Mode">None, Recopy, Bitmap or Full.</param>
/// <param name="Peer">Null for QEMU, which keeps no lineage.</param>
/// <param name="InDoubt">For a recopy, the extents that may differ. Null means all.</param>
internal sealed record ResyncDecision(AttachMode Mode, AttachPlan Plan, LineageReport? Peer, IReadOnlyList<int>? InDoubt = null)
{
    /// <summary>Small, because a guest read may wait for the copy of one grain. With exact ranges it is smaller still.</summary>
    public const int InDoubtGrainBytes = 64 << 10;

    /// <summary>For a copy that the dirty map does not cover. They are compared by digests, unless the mode is Full.</summary>
    public DirtyBitmap? Differences { get; init; }

    /// <summary>Null if the copies are equal. Only the lineage clears bits of its own map, after the secondary has flushed.</summary>
    public DirtyBitmap? GrainsToCopy(ReplicaLineage lineage)
    {
        if (Mode != AttachMode.Recopy)
        {
            return Mode == AttachMode.None ? null : Plan == AttachPlan.Further ? Differences : lineage.Dirty;
        }

        bool isExact = InDoubt is not null && !lineage.Journal.NamesWholeDisk;
        DirtyBitmap grains = new(lineage.LengthBytes, isExact ? DirtyMapFile.GrainBytes : InDoubtGrainBytes);
        foreach (BlockRange range in InDoubt is null ? [new(0, lineage.LengthBytes)] : lineage.Journal.Narrow(InDoubt))
        {
            grains.Set(range);
        }

        return grains;
    }

    /// <summary>Counts the bytes that the secondary wrote as a degraded primary of an older term, and that the resync overwrites.</summary>
    public long RolledBackBytes(ReplicaLineage lineage)
    {
        if (Plan is not (AttachPlan.Bitmap or AttachPlan.Full) || Peer is null)
        {
            return 0;
        }

        if (LineageComparison.HasUnmappedWrites(lineage.Record, Peer.Record))
        {
            return lineage.LengthBytes;
        }

        if (Peer is not { Record.Base.IsNone: false, Dirty: { } dirty })
        {
            return 0;
        }

        // Its map no longer has the ranges that a resync had copied from it and the failover reverted.
        DirtyBitmap all = new(dirty.LengthBytes, dirty.GrainBytes);
        all.UnionWith(dirty);
        foreach (BlockRange range in lineage.RolledBack)
        {
            all.Set(range);
        }

        return all.SetBytes;
    }
}
