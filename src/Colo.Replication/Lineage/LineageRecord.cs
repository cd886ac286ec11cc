namespace Colo.Replication;

/// <summary>
/// Where a replica's content comes from, as its node remembers it over any crash. Small, replaced whole; the grains are in the map beside
/// it (<see cref="ILineageStore"/>).
/// </summary>
public sealed record LineageRecord
{
    /// <summary>As many former generations are remembered. Each outage adds two; those that a copy may still have are kept longer than the others.</summary>
    public const int MaxHistory = 16;

    /// <summary>On as many nodes an old copy is known by its generation. Half of the history, so that it has room for new ones.</summary>
    public const int MaxCopies = 8;

    public static LineageRecord Empty { get; } = new();

    /// <summary>Under which <see cref="Current"/> was begun or taken over.</summary>
    public long Term { get; init; }

    /// <summary>Of the content; None: new, or unknown.</summary>
    public GenerationId Current { get; init; }

    /// <summary>The generation since which the map holds every grain that was changed; None: no map is kept.</summary>
    public GenerationId Base { get; init; }

    /// <summary>A secondary that is being filled: the disk is a mixture of <see cref="Current"/> and this.</summary>
    public GenerationId Target { get; init; }

    /// <summary>Which generation the copy on another node had when it was last attached, the latest first. That node may come back after years.</summary>
    public IReadOnlyList<OtherCopy> Copies { get; init; } = [];

    /// <summary>See <see cref="Colo.Contracts.VolumeRecord.Content"/>: what the record says, as far as this replica has seen it.</summary>
    public GenerationId Recorded { get; init; }

    /// <summary>Former values of <see cref="Current"/>, newest first.</summary>
    public IReadOnlyList<GenerationId> History { get; init; } = [];

    /// <summary>A primary that forwards, or may: what it has in flight may be on one side only. False where it is recorded that it is alone.</summary>
    public bool Attached { get; init; }

    /// <summary>It served as a primary without a secondary in sync, and no other copy has been equal since. So it may be the only one that has
    /// some acknowledged writes.</summary>
    public bool ServedAlone { get; init; }

    /// <summary>The node lost power, or a flush of the disk failed, while the other copy was in sync. So this copy may lack acknowledged writes that the
    /// other one has.</summary>
    public bool MayMissWrites { get; init; }

    /// <summary>Extents that may differ from the secondary since a crash of this primary.</summary>
    public IReadOnlyList<int> Suspects { get; init; } = [];

    /// <summary>Extents that differ from the secondary where that one has lost what it had answered and not flushed.</summary>
    public IReadOnlyList<int> AtRisk { get; init; } = [];

    /// <summary>Names an unbroken life of this copy: changes where answered writes may have been lost, with the machine.</summary>
    public string Life { get; init; } = "";

    /// <summary>The other replica of the last attach: its node, its life, and how far its own record had come.</summary>
    public string PeerNode { get; init; } = "";

    public string PeerLife { get; init; } = "";

    public long PeerWrites { get; init; }

    public GenerationId PeerCopy { get; init; }

    /// <summary>Names this copy since it was created. None: an older agent created it.</summary>
    public GenerationId Copy { get; init; }

    /// <summary>How often this record was written: one that is put back from an old copy has fewer than its peer remembers.</summary>
    public long Writes { get; init; }

    /// <summary>This copy has, or had, the content that a record names. Otherwise it is an older one.</summary>
    public bool Knows(string recordedContent) =>
        recordedContent.Length == 0 || History.Append(Current).Append(Base).Append(Recorded).Any(id => !id.IsNone && id.ToString() == recordedContent);

    /// <summary>The other node has shown a newer state of its copy before, so an old one was put back. Another copy on that node begins at 0.</summary>
    internal bool HasSeenNewer(string node, GenerationId copy, long writes) =>
        node == PeerNode && writes < PeerWrites && (copy == PeerCopy || copy.IsNone || PeerCopy.IsNone);

    /// <summary>Begins a generation; the former one becomes history.</summary>
    internal LineageRecord Begin(GenerationId next) =>
        Current == next ? this : Current.IsNone ? this with { Current = next } : this with { Current = next, History = Bounded([Current, .. History]) };

    /// <summary>Whatever the secondary holds is called <paramref name="name"/>, and the map begins there.</summary>
    internal LineageRecord BeginMapAt(GenerationId name)
    {
        LineageRecord next = this with { Base = name };
        return next with { History = next.Bounded([name, .. History]) };
    }

    /// <summary>Takes over what the primary knows of the content that this copy has, or will have.</summary>
    internal LineageRecord WithHistoryOf(LineageAnnouncement announcement)
    {
        LineageRecord next = (this with { Copies = announcement.Copies }).WithCopy(announcement.PrimaryNode, announcement.To);
        return next with { History = next.Bounded([.. announcement.History.Union(History).Where(id => id != Current)]) };
    }

    internal LineageRecord WithCopy(string node, GenerationId content) =>
        this with { Copies = [new(node, content), .. Copies.Where(c => c.Node != node).Take(MaxCopies - 1)] };

    /// <summary>Forgets the oldest, except the base of the map and what another copy may have. The order stays: a map is good for all that is newer than its base.</summary>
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

/// <param name="Node">Where it is.</param>
/// <param name="Content">The generation that it had when it was last attached.</param>
public readonly record struct OtherCopy(string Node, GenerationId Content);

/// <summary>What a secondary shows of itself to a primary that attaches it.</summary>
/// <param name="Record">Its lineage.</param>
/// <param name="Dirty">Grains that it may hold otherwise than its generation says: written while it was primary. Null: none.</param>
public sealed record LineageReport(LineageRecord Record, Colo.Blocks.DirtyBitmap? Dirty);

/// <summary>What a primary tells a secondary before its first write; durable there before it is answered.</summary>
/// <param name="Term">Of the primary.</param>
/// <param name="From">What the secondary's present content is called from now on.</param>
/// <param name="To">What it will be at the end of the resync, which is its next checkpoint.</param>
/// <param name="IsEqual">It is that already: nothing is copied.</param>
/// <param name="PrimaryNode">Who says so.</param>
/// <param name="PrimaryWrites">How far the primary's own record has come.</param>
public sealed record LineageAnnouncement(
    Term Term, GenerationId From, GenerationId To, bool IsEqual, string PrimaryNode, long PrimaryWrites)
{
    /// <summary>Former generations of the primary. The secondary takes them over, so that it knows the primary's other copies when it is the primary
    /// itself. An older agent sends none.</summary>
    public IReadOnlyList<GenerationId> History { get; init; } = [];

    /// <summary>See <see cref="LineageRecord.Copy"/>.</summary>
    public GenerationId PrimaryCopy { get; init; }

    /// <summary>What the primary knows of the copies on other nodes; an older agent sends none.</summary>
    public IReadOnlyList<OtherCopy> Copies { get; init; } = [];
}
