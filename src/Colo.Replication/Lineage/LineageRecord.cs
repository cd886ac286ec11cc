namespace Colo.Replication;

/// <summary>The generation history of a replica. It is replaced atomically, and survives any crash.</summary>
public sealed record LineageRecord
{
    /// <summary>Maximum number of former generations. Each outage adds two. Those in <see cref="Copies"/> are kept longer.</summary>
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
    /// The node lost power, or a flush of the disk failed, while the other copy was in sync. So this copy may lack acknowledged writes that
    /// the other one has.
    /// </summary>
    public bool MayMissWrites { get; init; }

    public CacheLosses Losses { get; init; }

    public GuestHistory Guests { get; init; }

    /// <summary>During a resync: the disk held a complete copy before. False if the copy is new.</summary>
    public bool HadContent { get; init; }

    /// <summary>The life has changed since the last attach. The cause may be a power loss, or a revert to a snapshot.</summary>
    public bool HasNewLife { get; init; }

    /// <summary>Either copy had a new life at an attach, and no verify or full copy has followed.</summary>
    public bool NeedsVerify { get; init; }

    /// <summary>Extents that may differ from the secondary since a crash of this primary.</summary>
    public IReadOnlyList<int> Suspects { get; init; } = [];

    /// <summary>Extents that the secondary had not flushed. They differ if it loses its write cache.</summary>
    public IReadOnlyList<int> AtRisk { get; init; } = [];

    /// <summary>Changes whenever this copy may have lost completed writes, for example with a reboot.</summary>
    public string Life { get; init; } = "";

    /// <summary>The other replica at the last attach. The next three properties are its Life, Writes and Copy at that time.</summary>
    public string PeerNode { get; init; } = "";

    public string PeerLife { get; init; } = "";

    public long PeerWrites { get; init; }

    public GenerationId PeerCopy { get; init; }

    /// <summary>Identifies this copy from its creation on. None if an older agent created it.</summary>
    public GenerationId Copy { get; init; }

    /// <summary>Counts the writes of this record. A record restored from a backup has a lower count than its peer remembers.</summary>
    public long Writes { get; init; }

    /// <summary><see cref="Writes"/> at the last attach as primary, or 0 if unknown. Restarts do not raise it.</summary>
    public long AnnouncedWrites { get; init; }

    /// <summary>The secondary in sync has seen a newer state of this primary. So this copy is outdated, whatever its generation.</summary>
    public bool IsRolledBack { get; init; }

    /// <summary>True if this copy has or had the generation that the volume record names. Otherwise it is outdated.</summary>
    public bool Knows(string recordedContent) =>
        recordedContent.Length == 0
        || (!IsRolledBack
            && History.Append(Current).Append(Base).Append(Recorded).Any(id => !id.IsNone && id.ToString() == recordedContent));

    /// <summary>True if the peer's state was restored from a backup. A new copy on that node starts its count at 0.</summary>
    internal bool HasSeenNewer(string node, GenerationId copy, long writes) =>
        node == PeerNode && writes < PeerWrites && (copy == PeerCopy || copy.IsNone || PeerCopy.IsNone);

    /// <summary>
    /// True if the copy that is to become this one's secondary was restored from a backup. A former primary has raised its count with each
    /// restart since then, so only the count that it has announced to this copy is evidence.
    /// </summary>
    internal bool WasRestored(string node, LineageRecord peer) =>
        peer.IsRolledBack
        || HasSeenNewer(node, peer.Copy, AnnouncedWrites == 0 && peer.AnnouncedWrites > 0 ? peer.AnnouncedWrites : peer.Writes);

    /// <summary>From now on, the writes that this copy may lack are not copied back.</summary>
    internal LineageRecord GiveUpMissingWrites() => MayMissWrites ? this with { MayMissWrites = false, Losses = Losses.GivenUp() } : this;

    internal LineageRecord Begin(GenerationId next) =>
        Current == next ? this : Current.IsNone ? this with { Current = next }
        : this with { Current = next, History = Bounded([Current, .. History]) };

    /// <summary>Assigns a generation to whatever the secondary holds, and starts the dirty map there.</summary>
    internal LineageRecord BeginMapAt(GenerationId name)
    {
        LineageRecord next = this with { Base = name };
        return next with { History = next.Bounded([name, .. History]) };
    }

    internal LineageRecord WithHistoryOf(LineageAnnouncement announcement)
    {
        LineageRecord next = (this with { Copies = announcement.Copies }).WithCopy(announcement.PrimaryNode, announcement.To);
        return next with { History = next.Bounded([.. announcement.History.Union(History).Where(id => id != Current)]) };
    }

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

public readonly record struct OtherCopy(string Node, GenerationId Content);

/// <summary>A secondary's report to the primary that attaches it.</summary>
/// <param name="Dirty">Grains that may differ from its generation, because it wrote them as a primary. Null if there are none.</param>
public sealed record LineageReport(LineageRecord Record, Colo.Blocks.DirtyBitmap? Dirty)
{
    /// <summary>See <see cref="SecondaryReplica.CheckpointSequence"/>. An older agent reports 0.</summary>
    public long CheckpointSequence { get; init; }
}

/// <summary>
/// The message that a primary sends to a secondary before the first write. The secondary stores it durably before it answers.
/// </summary>
/// <param name="From">The generation assigned to the secondary's current content.</param>
/// <param name="To">The secondary's generation after the checkpoint that ends the resync.</param>
/// <param name="IsEqual">The secondary already has that content, so nothing is copied.</param>
/// <param name="PrimaryWrites">The primary's <see cref="LineageRecord.Writes"/>.</param>
public sealed record LineageAnnouncement(
    Term Term, GenerationId From, GenerationId To, bool IsEqual, string PrimaryNode, long PrimaryWrites)
{
    /// <summary>The secondary needs these to recognize other copies after a failover. An older agent sends none.</summary>
    public IReadOnlyList<GenerationId> History { get; init; } = [];

    public long ForcedTerm { get; init; }

    public GenerationId PrimaryCopy { get; init; }

    public CacheLosses Losses { get; init; }

    public GuestHistory Guests { get; init; }

    /// <summary>The copies on other nodes that the primary knows about. An older agent sends none.</summary>
    public IReadOnlyList<OtherCopy> Copies { get; init; } = [];

    /// <summary>The state that the secondary had reported. The announcement holds for no other. An older agent sends none.</summary>
    public ReportedState? Reported { get; init; }
}

/// <summary>The <see cref="LineageRecord.Life"/> and <see cref="LineageRecord.Writes"/> of a report.</summary>
public sealed record ReportedState(string Life, long Writes);
