using Colo.Contracts;

namespace Colo.Control;

/// <summary>A copy whose agent has listed its snapshots.</summary>
/// <param name="Address">The address of its replication listener.</param>
internal sealed record SnapshotCopy(string Node, string Address, IReadOnlyList<SnapshotReport> Reports)
{
    /// <summary>Its agent keeps no definitions of VMs, and cannot fetch a snapshot from copies that cannot read all of it.</summary>
    public bool IsOutdated { get; init; }

    public IEnumerable<SnapshotReport> Complete => Reports.Where(report => report.Stage == SnapshotStage.Complete);

    public SnapshotReport? Find(string id) => Complete.FirstOrDefault(report => report.Snapshot.Id == id);

    public bool HoldsUndamaged(string id) => Find(id) is { Damaged: false };

    /// <summary>True if the source may have blocks of the snapshot that this copy lacks.</summary>
    public bool MayGainFrom(SnapshotCopy source, string id) => source.Node != Node && !HoldsUndamaged(id) && source.Find(id) is { } offered
        && (!offered.Damaged || Find(id)?.LackingNodes.Contains(source.Node) != true);

    public bool CanFetchFrom(SnapshotCopy source, string id) => MayGainFrom(source, id) && (!IsOutdated || source.HoldsUndamaged(id));

    public bool HasDefinition(string id) => Find(id) is { HasVmDefinition: true };

    public SnapshotLocation LocationOf(string id) => new() { Id = id, Node = Node, Address = Address, Export = Find(id)!.Export };
}

/// <summary>The whole input of <see cref="SnapshotPlanner"/>.</summary>
/// <param name="Copies">Includes former copies. A node whose snapshots are unknown is absent.</param>
internal sealed record SnapshotInput(VolumeRecord Record, IReadOnlyList<WantedSnapshot> Objects, IReadOnlyList<SnapshotCopy> Copies)
{
    /// <summary>The nodes that should hold every snapshot. The target of a move counts once it has been in sync.</summary>
    public IReadOnlyList<string> CurrentNodes =>
    [
        Record.Primary,
        .. Record.Secondaries.Where(copy => copy != new SecondaryCopy(Record.NextSecondary, SecondaryState.Syncing)).Select(c => c.Node),
    ];

    private bool AllNodesAnswer => CurrentNodes.All(node => CopyOn(node) is not null);

    public bool HasEveryWrite(string node) => node == Record.Primary || Record.IsInSync(node);

    public SnapshotCopy? CopyOn(string node) => Copies.FirstOrDefault(copy => copy.Node == node);

    /// <summary>A reader should spare the primary. A former copy comes last, because it is about to be deleted.</summary>
    public IEnumerable<SnapshotCopy> HoldersOf(string id) => Copies.Where(copy => copy.Find(id) is not null)
        .OrderBy(copy => (!copy.HoldsUndamaged(id), !Record.ReplicatesTo(copy.Node), !HasEveryWrite(copy.Node)));

    public IReadOnlyList<SnapshotLocation> LocationsOf(string id) =>
        [.. HoldersOf(id).Select(copy => new SnapshotLocation(copy.LocationOf(id)) { AllNodesAnswer = AllNodesAnswer })];

    /// <summary>The first ranges that no copy can read. Empty as long as a repair may get them.</summary>
    public IReadOnlyList<DiskRange> UnreadableRangesOf(string id) => !AllNodesAnswer ? [] : HoldersOf(id)
        .Where(copy => !Copies.Any(source => copy.MayGainFrom(source, id)))
        .Select(copy => copy.Find(id)!.DamagedRanges).FirstOrDefault(ranges => ranges.Count > 0) ?? [];

    public IReadOnlyList<string> DefinitionNodesOf(string id) =>
        [.. HoldersOf(id).Where(copy => copy.HasDefinition(id)).Select(copy => copy.Node)];

    public string? DefinitionInObjectOf(string id) =>
        Objects.FirstOrDefault(wanted => wanted.Id == id && wanted.VmDefinition is not null)?.VmDefinition;

    /// <summary>A revert keeps its snapshot, even if the object is deleted meanwhile.</summary>
    public bool IsRecorded(string id) =>
        Objects.Any(wanted => wanted.Id == id && !wanted.IsDeleted) || (Record.AwaitsFill && Record.Fill!.Revert == id);

    /// <summary>Its object is deleted, or has recorded another attempt.</summary>
    public bool IsGivenUp(SnapshotIdentity snapshot) => !IsRecorded(snapshot.Id) && ObjectsOf(snapshot).Any(IsSettled);

    public bool IsOrphan(SnapshotIdentity snapshot) => !snapshot.IsTemporary && !IsRecorded(snapshot.Id) && !ObjectsOf(snapshot).Any();

    /// <summary>The primary's orphans are replicated too, because their objects may be restored.</summary>
    public bool IsKept(SnapshotIdentity snapshot) =>
        IsRecorded(snapshot.Id) || (IsOrphan(snapshot) && CopyOn(Record.Primary)?.Find(snapshot.Id) is not null);

    public static bool BelongsTo(SnapshotIdentity snapshot, WantedSnapshot wanted) =>
        wanted.Id == snapshot.Id || wanted.Owner == snapshot.Owner;

    private IEnumerable<WantedSnapshot> ObjectsOf(SnapshotIdentity snapshot) => Objects.Where(wanted => BelongsTo(snapshot, wanted));

    private static bool IsSettled(WantedSnapshot wanted) => wanted.IsDeleted || wanted.Id is not null;
}
