using Colo.Blocks;

namespace Colo.Replication;

/// <summary>How a secondary is brought in sync when it is attached.</summary>
public enum AttachMode
{
    /// <summary>Both replicas are known to be equal (both new, or in sync since before): nothing is copied.</summary>
    None,

    /// <summary>The record says Syncing until everything was copied.</summary>
    Full,

    /// <summary>After a crash of a primary whose record says InSync. The primary copies from the secondary what may differ, while it serves. See
    /// README.md, "After a crash of the primary".</summary>
    Recopy,

    /// <summary>As the lineages of both say: nothing, what differs, or everything. An unknown lineage is refused.</summary>
    Auto,

    /// <summary>As Auto, for a secondary that the record says is in sync: refused (NeedsResync) where it is not.</summary>
    Rejoin,

    /// <summary>What the maps and activity logs of both sides say; never asked for, but what Auto may come to.</summary>
    Bitmap,
}

/// <summary>A secondary from its attach to its loss: the link, and what is known of its content.</summary>
internal sealed class Attachment(IReplicationLink link, ResyncDecision decision, long lengthBytes, ReplicaLineage? lineage)
{
    /// <summary>Grain of <see cref="Unsure"/>: small, because a guest's read waits for one of them.</summary>
    private const int InDoubtGrainBytes = 64 << 10;

    private readonly CancellationTokenSource stop = new();
    private readonly DirtyBitmap? everything =
        lineage is null && decision.Mode == AttachMode.Full ? Of(extents: null, lengthBytes) : null;

    public IReplicationLink Link { get; } = link;

    public AttachMode Mode { get; } = decision.Mode;

    /// <summary>The secondary knows the generation of its content. False: it keeps no lineage.</summary>
    public bool KnowsContent { get; } = lineage is not null && decision.Peer is not null;

    /// <summary>What tells this attachment from a later one, for the lineage's map.</summary>
    public long Number { get; } = lineage?.CurrentAttachment ?? 0;

    /// <summary>What is to be copied. Bits of the lineage's own map are cleared by it alone, after the target's durable answer.</summary>
    public DirtyBitmap? ToCopy => Mode switch
    {
        AttachMode.Recopy => InDoubt,
        AttachMode.Full or AttachMode.Bitmap => lineage?.Dirty ?? everything,
        _ => null,
    };

    /// <summary>Holds everything that the local disk holds: may be read where the local disk fails.</summary>
    public bool IsReadable { get; set; } = decision.Mode is AttachMode.None or AttachMode.Recopy;

    /// <summary>Recopy: grains that may differ, because they were in flight at the crash.</summary>
    public DirtyBitmap? InDoubt { get; } =
        decision.Mode == AttachMode.Recopy ? Of(decision.InDoubt, lengthBytes) : null;

    public long RolledBackBytes { get; } = decision.RolledBackBytes(lineage?.RolledBack ?? []);

    /// <summary>Cancelled when the link is given up.</summary>
    public CancellationToken Stopped => stop.Token;

    public void Stop() => stop.Cancel();

    /// <param name="extents">Of the activity log; null: all.</param>
    /// <param name="lengthBytes">Of the device.</param>
    private static DirtyBitmap Of(IReadOnlyList<int>? extents, long lengthBytes)
    {
        DirtyBitmap bitmap = new(lengthBytes, InDoubtGrainBytes);
        if (extents is null)
        {
            bitmap.SetAll();
        }

        foreach (int extent in extents ?? [])
        {
            bitmap.Set(ActivityLog.RangeOf(extent, lengthBytes));
        }

        return bitmap;
    }
}

/// <summary>How a secondary is brought in sync.</summary>
/// <param name="Mode">None, Recopy, Bitmap or Full.</param>
/// <param name="Plan">The same for the lineage.</param>
/// <param name="Peer">What the secondary shows; null where it keeps no lineage.</param>
/// <param name="Unsure">Recopy: what may differ; null: anything may.</param>
internal sealed record ResyncDecision(AttachMode Mode, AttachPlan Plan, LineageReport? Peer, IReadOnlyList<int>? InDoubt = null)
{
    /// <summary>Blocks that the secondary changed alone, as primary of an older term: what only it had is overwritten.</summary>
    /// <param name="givenUp">What a resync had copied from it, and the failover replaced by older content. The secondary's map does not have it any more.</param>
    public long RolledBackBytes(IReadOnlyList<BlockRange> givenUp)
    {
        if (Plan is not (AttachPlan.Bitmap or AttachPlan.Full) || Peer is not { Record.Base.IsNone: false, Dirty: { } dirty })
        {
            return 0;
        }

        DirtyBitmap all = new(dirty.LengthBytes, dirty.GrainBytes);
        all.UnionWith(dirty);
        foreach (BlockRange range in givenUp)
        {
            all.Set(range);
        }

        return all.SetBytes;
    }
}
