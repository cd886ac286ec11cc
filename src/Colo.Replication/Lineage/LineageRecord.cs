namespace Colo.Replication;

/// <summary>The generation history of a replica. It is replaced atomically, and survives any crash.</summary>
public sealed record LineageRecord
{
    /// <summary>Maximum number of former generations. An outage adds up to two. Those in <see cref="Copies"/> are kept longer.</summary>
    public const int MaxHistory = 16;

    /// <summary>Maximum length of <see cref="Copies"/>. Half of the history stays free for new generations.</summary>
    public const int MaxCopies = 8;

    public static LineageRecord Empty { get; } = new();

    /// <summary>The term in which this replica created or received <see cref="Current"/>.</summary>
    public long Term { get; init; }

    /// <summary>The term of the last forced failover that this content descends from, or 0.</summary>
    public long ForcedTerm { get; init; }

    /// <summary>The generation of the disk's content. None if the disk is new or its content is unknown.</summary>
    public GenerationId Current { get; init; }

    /// <summary>The generation since which the dirty map has every changed grain. None if no map is kept.</summary>
    public GenerationId Base { get; init; }

    /// <summary>
    /// The generation that a resync is copying here. Until it ends, the disk is a mixture of both. If the resync was not announced, this is
    /// a random ID and <see cref="Current"/> is none.
    /// </summary>
    public GenerationId Target { get; init; }

    /// <summary>
    /// The generation before a rejoin or a new term, until the new one is confirmed or written to. Both name the same content.
    /// </summary>
    public GenerationId UnchangedSince { get; init; }

    /// <summary>The generation of each other copy at its last attach, latest first. Its node may return after years.</summary>
    public IReadOnlyList<OtherCopy> Copies { get; init; } = [];

    /// <summary>The last <see cref="Colo.Contracts.VolumeRecord.Content"/> that this replica has seen.</summary>
    public GenerationId Recorded { get; init; }

    /// <summary>Former values of <see cref="Current"/>, newest first.</summary>
    public IReadOnlyList<GenerationId> History { get; init; } = [];

    /// <summary>Writes in flight may be on one disk only. False once this primary is recorded as degraded.</summary>
    public bool Attached { get; init; }

    /// <summary>This copy served degraded and was not resynced since. It may be the only one with some acknowledged writes.</summary>
    public bool ServedAlone { get; init; }

    /// <summary>
    /// The node lost power, or a flush of the disk failed, while the other copy was in sync. So this copy may lack acknowledged writes
    /// that the other one has.
    /// </summary>
    public bool MayMissWrites { get; init; }

    /// <summary>The life whose cache this primary lost last, or empty. Its recopy may need several opens.</summary>
    public string LostLife { get; init; } = "";

    public CacheLosses Losses { get; init; }

    public GuestHistory Guests { get; init; }

    /// <summary>During a resync: the disk held a complete copy before. False if the copy is new.</summary>
    public bool HadContent { get; init; }

    /// <summary>The generation and the history from before the last resync. The announcement replaces both.</summary>
    public IReadOnlyList<GenerationId> BeforeResync { get; init; } = [];

    /// <summary><see cref="PeerSyncPoint"/> from before that resync.</summary>
    public long SyncPointBeforeResync { get; init; }

    /// <summary>The life has changed since the last attach. The cause may be a power loss, or a revert to a snapshot.</summary>
    public bool HasNewLife { get; init; }

    /// <summary>The node has rebooted since the last attach. It may be a snapshot of a stopped agent.</summary>
    public bool HasRebooted { get; init; }

    /// <summary>
    /// The agent died in a flush, and the unflushed writes have not been copied from the other disk since. Such a flush has usually
    /// succeeded. So this copy may take over, and is better than one that <see cref="MayMissWrites"/>.
    /// </summary>
    public bool HasInterruptedFlush { get; init; }

    /// <summary>This primary may be a snapshot that is older than its secondary. Only an attach can show that.</summary>
    internal bool MayBeReverted => Attached && (HasNewLife || HasRebooted);

    internal bool MayBeIncomplete => CopyCondition.Of(this).MayBeIncomplete;

    /// <summary>An attach found a new life of either copy or a pending repair, and no verify or full copy has followed.</summary>
    public bool NeedsVerify { get; init; }

    /// <summary>A verify is repairing the secondary. The peer ignores this, because its own verify would spread the bad block.</summary>
    public bool HasPendingRepair { get; init; }

    /// <summary>Extents that may differ from the secondary since a crash of this primary.</summary>
    public IReadOnlyList<int> Suspects { get; init; } = [];

    /// <summary>Extents that were written shortly before the other copy was lost. They differ if that one has a new life.</summary>
    public IReadOnlyList<int> AtRisk { get; init; } = [];

    /// <summary>Changes whenever this copy may have lost completed writes, for example with a reboot.</summary>
    public string Life { get; init; } = "";

    /// <summary>The other replica at the last attach.</summary>
    public string PeerNode { get; init; } = "";

    public string PeerLife { get; init; } = "";

    /// <summary>Peers that had the same writes as that one. The log, the map and the sync points hold for all of them.</summary>
    public IReadOnlyList<FurtherPeer> FurtherPeers { get; init; } = [];

    /// <summary>
    /// A number that both copies store while they are connected. Only an attach and the primary's requests raise it, a restart does not.
    /// So a copy that was reverted to a snapshot has a lower one than its peer remembers. 0 if unknown. See RECOVERY.md, "Sync points".
    /// </summary>
    public long SyncPoint { get; init; }

    /// <summary>The highest <see cref="SyncPoint"/> that the other replica is known to have stored.</summary>
    public long PeerSyncPoint { get; init; }

    /// <summary>Counts the writes of this record, so that the agent detects an old file beside newer ones.</summary>
    public long Writes { get; init; }

    /// <summary>The secondary in sync has seen a newer state of this primary. So this copy is outdated, whatever its generation.</summary>
    public bool IsRolledBack { get; init; }

    /// <summary>True if this copy has or had the generation that the volume record names. Otherwise it is outdated.</summary>
    public bool Knows(string recordedContent) =>
        !IsRolledBack
        && (recordedContent.Length == 0
            || History.Append(Current).Append(Base).Append(Recorded).Concat(BeforeResync.Take(1))
                .Any(id => !id.IsNone && id.ToString() == recordedContent));

    /// <summary>The other copy had at least this sync point when this one's complete content was last written.</summary>
    internal long CompleteAt => Target.IsNone ? PeerSyncPoint : SyncPointBeforeResync;

    /// <summary>The generation at which a dirty map begins: the oldest one that the other copy may have.</summary>
    internal GenerationId MapStart => !Base.IsNone ? Base : !UnchangedSince.IsNone ? UnchangedSince : Current;

    internal IEnumerable<string> PeerNodes => FurtherPeers.Select(peer => peer.Node).Prepend(PeerNode);

    /// <summary>True if this primary has written only while the secondary of that generation, on that node, was attached.</summary>
    internal bool WasLastPairedWith(string node, GenerationId generation) =>
        this is { Attached: true, Base.IsNone: true } && PeerNodes.Contains(node) && !generation.IsNone && MapStart == generation;

    /// <summary>The last sync point that this content has in common with the copy on that node. 0 if unknown.</summary>
    internal long SyncPointWith(string node) => PeerNodes.Contains(node) ? SyncPoint : Copies.FirstOrDefault(c => c.Node == node).LeftAt;

    /// <summary>
    /// A copy that had left has a later generation of this content. It returned as a further peer of this copy's primary.
    /// </summary>
    internal bool HasRejoined(string node, LineageRecord copy) =>
        !PeerNodes.Contains(node) && Copies.FirstOrDefault(c => c.Node == node).Content is var left
        && History.Prepend(Current).TakeWhile(id => id != left).Any(id => id == copy.Target || LineageComparison.IsKnown(copy, id));

    /// <summary>The node on which this replica knew that copy. A disk may have moved to a node with another name since.</summary>
    internal string FormerNodeOf(string node, LineageRecord copy) =>
        node == PeerNode || Copies.Any(c => c.Node == node) ? node : Copies.FirstOrDefault(c => c.Content == copy.Current).Node ?? node;

    /// <summary>True if the copy on that node is older than this one remembers it, because it was reverted to a snapshot.</summary>
    internal bool HasSeenNewer(string node, LineageRecord other) => node == PeerNode && other.SyncPoint < PeerSyncPoint;

    /// <summary>
    /// A primary with a new life may have been reverted to a snapshot that is too young for the sync points to reveal. Its activity log
    /// then lacks extents that the secondary has seen writes to.
    /// </summary>
    internal IReadOnlyList<int> SuspectsWith(LineageReport? peer) => HasNewLife && peer?.RecentExtents is { } recent
        ? [.. Suspects.Union(recent).Order()]
        : Suspects;

    /// <summary>From now on, the writes that this copy may lack are not copied back.</summary>
    internal LineageRecord GiveUpMissingWrites() =>
        this with { MayMissWrites = false, HasInterruptedFlush = false, Losses = MayMissWrites ? Losses.GivenUp() : Losses };

    internal LineageRecord Begin(GenerationId next) =>
        Current == next ? this : Current.IsNone ? this with { Current = next }
        : this with { Current = next, History = Bounded([Current, .. History]) };

    /// <summary>Assigns a generation to whatever the secondary holds, and starts the dirty map there.</summary>
    internal LineageRecord BeginMapAt(GenerationId name)
    {
        LineageRecord next = this with { Base = name };
        return History.Contains(name) ? next : next with { History = next.Bounded([name, .. History]) };
    }

    internal LineageRecord WithHistoryOf(LineageAnnouncement announcement)
    {
        LineageRecord next = (this with { Copies = announcement.Copies }).WithCopy(announcement.PrimaryNode, announcement.To);
        return next with { History = next.Bounded([.. announcement.History.Union(History).Where(id => id != Current)]) };
    }

    internal LineageRecord LeavePeersExcept(string node) => this with
    {
        Copies = [.. Copies.Select(c => c.Node != node && PeerNodes.Contains(c.Node) ? c with { LeftAt = SyncPoint } : c)],
        FurtherPeers = [],
    };

    /// <summary>Swaps a further peer with the partner. Any other node changes nothing.</summary>
    internal LineageRecord PairedWith(string node) => FurtherPeers.FirstOrDefault(peer => peer.Node == node) is { } further
        ? this with { PeerNode = node, PeerLife = further.Life,
            FurtherPeers = [new(PeerNode, PeerLife), .. FurtherPeers.Except([further])] }
        : this;

    /// <summary>The next attach of a further peer then copies what was not flushed there.</summary>
    internal IReadOnlyList<FurtherPeer> FurtherPeersWithoutLife() => [.. FurtherPeers.Select(peer => peer with { Life = "" })];

    internal LineageRecord WithCopy(string node, GenerationId content) =>
        this with { Copies = [new(node, content), .. Copies.Where(c => c.Node != node).Take(MaxCopies - 1)] };

    /// <summary>
    /// Drops the oldest generations, except the map's base and those that another copy may have. Keeps the order, because the map covers
    /// all generations that are newer than its base.
    /// </summary>
    private List<GenerationId> Bounded(IEnumerable<GenerationId> newestFirst)
    {
        List<GenerationId> history = [.. newestFirst.Distinct()];
        for (int i = history.Count - 1; i >= 0 && history.Count > MaxHistory; i--)
        {
            if (history[i] != Base && history[i] != Recorded && !Copies.Any(c => c.Content == history[i]))
            {
                history.RemoveAt(i);
            }
        }

        return history;
    }
}

public sealed record FurtherPeer(string Node, string Life);

/// <param name="LeftAt">The sync point at which another node took its place, or 0.</param>
public readonly record struct OtherCopy(string Node, GenerationId Content, long LeftAt = 0);

/// <summary>A secondary's report to the primary that attaches it.</summary>
/// <param name="Dirty">Grains that may differ from its generation, because it wrote them as a primary. Null if there are none.</param>
public sealed record LineageReport(LineageRecord Record, Colo.Blocks.DirtyBitmap? Dirty)
{
    public const int MaxJournalRanges = WriteJournal.MaxRanges;

    /// <summary>See <see cref="SecondaryReplica.CheckpointSequence"/>.</summary>
    public long CheckpointSequence { get; init; }

    /// <summary>See <see cref="RecentWrites"/>.</summary>
    public IReadOnlyList<int> RecentExtents { get; init; } = [];

    /// <summary>See <see cref="CheckedDisk.ChecksAllData"/>.</summary>
    public bool ChecksAllData { get; init; }

    /// <summary>Its primary's disk differs from this copy only here, even after a power loss. Null if that is unknown.</summary>
    public IReadOnlyList<Colo.Blocks.BlockRange>? Journal { get; init; }
}

/// <summary>
/// The message that a primary sends to a secondary before the first write. The secondary stores it durably before it answers.
/// </summary>
/// <param name="From">The generation assigned to the secondary's current content.</param>
/// <param name="To">The secondary's generation after the checkpoint that ends the resync.</param>
/// <param name="IsEqual">The secondary already has that content, so nothing is copied.</param>
public sealed record LineageAnnouncement(Term Term, GenerationId From, GenerationId To, bool IsEqual, string PrimaryNode)
{
    /// <summary>The secondary needs these to recognize other copies after a failover.</summary>
    public IReadOnlyList<GenerationId> History { get; init; } = [];

    public long ForcedTerm { get; init; }

    /// <summary>The primary has stored this <see cref="LineageRecord.SyncPoint"/>.</summary>
    public long SyncPoint { get; init; }

    public CacheLosses Losses { get; init; }

    public GuestHistory Guests { get; init; }

    /// <summary>The copies on other nodes that the primary knows about.</summary>
    public IReadOnlyList<OtherCopy> Copies { get; init; } = [];

    /// <summary>The state that the secondary had reported. The announcement holds for no other.</summary>
    public ReportedState? Reported { get; init; }
}

/// <summary>The <see cref="LineageRecord.Life"/> and <see cref="LineageRecord.Writes"/> of a report.</summary>
public sealed record ReportedState(string Life, long Writes);
