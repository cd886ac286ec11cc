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

/// <summary>What a primary knows about one attached copy: its link, its content, its pending calls and its resync.</summary>
internal sealed class PeerReplica(
    IReplicationLink link, ResyncDecision decision, long lengthBytes, ReplicaLineage? lineage, TimeProvider time)
{
    /// <summary>Small, because a guest read may wait for the copy of one grain. With exact ranges it is smaller still.</summary>
    internal const int InDoubtGrainBytes = 64 << 10;
    private const long NotAwaited = long.MinValue;

    private readonly CancellationTokenSource stop = new();
    private readonly CancellationTokenSource unthrottle = new();
    private readonly DirtyBitmap? everything =
        decision.Plan == AttachPlan.Move || (lineage is null && decision.Mode == AttachMode.Full) ? WholeDisk(lengthBytes) : null;

    private long awaitedSince = NotAwaited;
    private long changes;

    public IReplicationLink Link { get; } = link;

    public AttachMode Mode { get; } = decision.Mode;

    public AttachPlan Plan { get; } = decision.Plan;

    /// <summary>The record may name it, so its failure degrades the primary. Only <see cref="PeerList"/> sets this.</summary>
    public bool IsBound { get; set; } = decision.Plan != AttachPlan.Move;

    public string Life { get; } = decision.Peer?.Record.Life ?? "";

    /// <summary>The requests that count for its timeout. The quorum tracks the forwards to the secondary, without allocation.</summary>
    public PendingCalls Calls { get; } = new(time);

    public TimeSpan UnansweredFor => Calls.Oldest() is { } sent ? time.GetElapsedTime(sent) : TimeSpan.Zero;

    /// <summary>The guest's changes that were queued on its link. A checkpoint that is sent afterwards contains them.</summary>
    public long Changes => Volatile.Read(ref changes);

    /// <summary>The <see cref="Changes"/> that its last checkpoint contains. Negative before the first one of this link.</summary>
    public long CheckpointedChanges { get; set; } = -1;

    public bool IsAtCheckpoint => CheckpointedChanges == Changes;

    public void CountChange() => Interlocked.Increment(ref changes);

    /// <summary>Null if it was equal at the attach.</summary>
    public Resync? Resync { get; set; }

    /// <summary>True if both sides keep a lineage, so the secondary knows its generation.</summary>
    public bool KnowsContent { get; } = lineage is not null && decision.Peer is not null;

    /// <summary>The history that the secondary has stored.</summary>
    public GuestHistory Guests { get; set; }

    public bool StoresSyncPoints { get; } = lineage is not null && decision.Peer is { StoresSyncPoints: true };

    public bool TakesIntents { get; } = lineage is not null && decision.Peer is { StoresSyncPoints: true, TakesIntents: true };

    public bool ChecksAllData { get; } = decision.Peer is { ChecksAllData: true };

    /// <summary><see cref="Quorum.Requests"/> when the secondary had stored its last sync point.</summary>
    public long RequestsAtSyncPoint { get; set; }

    /// <summary>The last sync point that the secondary has stored.</summary>
    public long SyncPoint { get; set; }

    /// <summary>The number of sync points in a row that the primary could not store in its own lineage.</summary>
    public int UnstoredSyncPoints { get; set; }

    /// <summary>Held while a sync point is stored on all copies. The peers of one list share it.</summary>
    public SemaphoreSlim StoringSyncPoint { get; init; } = new(1);

    public long Number { get; } = lineage?.CurrentAttachment ?? 0;

    /// <summary>The grains to copy. Only the lineage clears bits of its own map, after the secondary has flushed.</summary>
    public DirtyBitmap? ToCopy => Mode switch
    {
        AttachMode.Recopy => InDoubt,
        AttachMode.Full or AttachMode.Bitmap => everything ?? lineage?.Dirty,
        _ => null,
    };

    /// <summary>The secondary has all data, so it can serve reads that fail on the local disk.</summary>
    public bool IsReadable { get; set; } = decision.Mode is AttachMode.None or AttachMode.Recopy;

    /// <summary>For a recopy, the grains that may have been in flight at the crash.</summary>
    public DirtyBitmap? InDoubt { get; } = decision.Mode != AttachMode.Recopy ? null
        : decision.InDoubt is { } extents ? Narrowed(extents, lineage!)
        : WholeDisk(lengthBytes);

    public long RolledBackBytes { get; } = decision.RolledBackBytes(lineage?.RolledBack ?? []);

    /// <summary>Completes when the resync of this attachment has ended, with or without success.</summary>
    public TaskCompletionSource ResyncEnded { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Ends every pause of the resync, because a request of the guest waits for it or it has stopped.</summary>
    public CancellationToken Unthrottled => unthrottle.Token;

    /// <summary>A recopy cannot end, because the local disk rejects its writes.</summary>
    public bool IsStalled { get; set; }

    public CancellationToken Stopped => stop.Token;

    /// <summary>The timestamp at which a guest first had to wait for the end of the resync.</summary>
    public long? AwaitedSince => Volatile.Read(ref awaitedSince) is not NotAwaited and var since ? since : null;

    /// <summary>For a request of the guest that cannot be answered before the resync has ended.</summary>
    public Task AwaitResyncAsync()
    {
        Interlocked.CompareExchange(ref awaitedSince, time.GetTimestamp(), NotAwaited);
        Unthrottle();
        return ResyncEnded.Task;
    }

    public void Stop()
    {
        stop.Cancel();
        Unthrottle();
    }

    private void Unthrottle() => unthrottle.Cancel();

    private static DirtyBitmap WholeDisk(long lengthBytes)
    {
        DirtyBitmap bitmap = new(lengthBytes, InDoubtGrainBytes);
        bitmap.SetAll();
        return bitmap;
    }

    private static DirtyBitmap Narrowed(IReadOnlyList<int> extents, ReplicaLineage lineage)
    {
        DirtyBitmap bitmap = new(lineage.LengthBytes, lineage.Journal.NamesWholeDisk ? InDoubtGrainBytes : DirtyMapFile.GrainBytes);
        foreach (BlockRange range in lineage.Journal.Narrow(extents))
        {
            bitmap.Set(range);
        }

        return bitmap;
    }
}

/// <summary>How a secondary is brought in sync.</summary>
/// <param name="Mode">None, Recopy, Bitmap or Full.</param>
/// <param name="Peer">Null if the secondary keeps no lineage.</param>
/// <param name="InDoubt">For a recopy, the extents that may differ. Null means all.</param>
internal sealed record ResyncDecision(AttachMode Mode, AttachPlan Plan, LineageReport? Peer, IReadOnlyList<int>? InDoubt = null)
{
    /// <summary>Counts the bytes that the secondary wrote as a degraded primary of an older term, and that the resync overwrites.</summary>
    /// <param name="givenUp">Ranges that a resync had copied from it and the failover reverted. Its map no longer has them.</param>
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
