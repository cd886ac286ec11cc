using System.Collections.ObjectModel;
using Colo.Contracts;

namespace Colo.Control;

/// <summary>The whole input of the planner. The planner reads no clock and does no I/O, so the same input gives the same plan.</summary>
public sealed record VolumeInput : VolumeContext
{
    public VolumeInput(
        string uid, ReplicatedVolumeSpec spec, VolumeRecord? record, IReadOnlyList<ObservedReplica> nodes, VolumeContext context)
        : base(context) => (Uid, Spec, Record, Nodes) = (uid, spec, record, nodes);

    public VolumeInput(
        string uid, ReplicatedVolumeSpec spec, VolumeRecord? record, IReadOnlyList<ObservedReplica> nodes, VolumeIntent intent)
        : this(uid, spec, record, nodes, new VolumeContext(intent))
    {
    }

    public string Uid { get; init; }

    public ReplicatedVolumeSpec Spec { get; init; }

    public VolumeRecord? Record { get; init; }

    /// <summary>The nodes that may hold a replica. Without candidates: all nodes, in order of preference.</summary>
    public IReadOnlyList<ObservedReplica> Nodes { get; init; }

    public ObjectMetadata Metadata { get; init; } = new() { Name = "NAME" };

    /// <summary>Includes revisions that were reported by agents that are unreachable now.</summary>
    public long HighestRevision { get; init; }

    public VolumeRecord? NewestRecord { get; init; }

    /// <summary>The newer of <see cref="Record"/> and <see cref="NewestRecord"/>. It does not depend on any report.</summary>
    public VolumeRecord? KnownRecord => Record is null || RecordRecovery.Overrules(NewestRecord, Record) ? NewestRecord : Record;

    public bool IsRecordConfirmed { get; init; }

    /// <summary>Nodes whose reports the user allows to overrule the record.</summary>
    public IReadOnlyCollection<string> TrustedNodes { get; init; } = [];

    /// <summary>The last applied value of spec.placement.primaryNode. Null: unknown.</summary>
    public string? PrimaryNodeBefore { get; init; }

    /// <summary>The last status.targetPrimary, if it differed from the primary.</summary>
    public string? TargetPrimaryBefore { get; init; }

    /// <summary>A VM's disk keeps its secondary, whatever the spec says.</summary>
    public bool WantsSingleCopy => Spec.Replicas == 1 && (Vm is null || Record is not { Secondary.Length: > 0 });

    /// <summary>The value in the last status. See <see cref="ReplicatedVolumeStatus.PrimaryChosenAtRevision"/>.</summary>
    public long? PrimaryChosenAtRevision { get; init; }

    /// <summary>Time after which a deletion skips an unreachable node. Null: never.</summary>
    public TimeSpan? DeadNodeGrace { get; init; }

    public ByteQuantity? DiskSizeBefore { get; init; }

    /// <summary>The record's consumers, and the nodes that report a front of the volume.</summary>
    public IReadOnlyList<ObservedFront> Fronts { get; init; } = [];

    /// <summary>The primary seems silent in <see cref="Nodes"/>, but a direct check has found a newer heartbeat.</summary>
    public bool HasLateHeartbeat { get; init; }

    public Stalls Stalls { get; init; }

    /// <summary>For each node, the time that went into attempts to resync it since it was last in sync.</summary>
    public IReadOnlyDictionary<string, TimeSpan> FailedAttempts { get; init; } = ReadOnlyDictionary<string, TimeSpan>.Empty;

    public VerifyStatus? Verify { get; init; }

    /// <summary>The condition CopiesDiffered of the last status.</summary>
    public VolumeCondition? DifferedBefore { get; init; }

    public DamageState Damage { get; init; }

    public DateTimeOffset Now { get; init; }

    public DateTimeOffset ObservedSince { get; init; }

    /// <summary>
    /// The size of the largest copy. Null until an agent reports a disk. New copies get this size, so a report cannot raise it above the
    /// spec's or the record's.
    /// </summary>
    public ByteQuantity? DiskSize => SizeUpTo(Math.Max(Spec.Size.Bytes, KnownRecord?.MinSizeBytes ?? 0));

    /// <summary>Not checked against the spec. Use it only in messages.</summary>
    public ByteQuantity? ReportedDiskSize => SizeUpTo(long.MaxValue);

    public ReplicatedVolumeSpec SpecWithDiskSize => DiskSize is { } made ? Spec with { Size = made } : Spec;

    /// <summary>For the placement of a moved copy, which also needs room for the primary's snapshots.</summary>
    public ReplicatedVolumeSpec SpecWithSnapshots(VolumeRecord record) => Replica(record.Primary) is { SnapshotBytes: > 0 and var bytes }
        ? SpecWithDiskSize with { Size = new(SpecWithDiskSize.Size.Bytes + bytes) }
        : SpecWithDiskSize;

    /// <summary>For the placement of a moved or rebuilt copy. It replaces a former copy on that node.</summary>
    internal NodeFacts WithIncomingData(NodeFacts node) =>
        node with { IncomingBytes = Math.Max(0, DataBytes - (Replica(node.Name)?.DataBytes ?? 0)) };

    /// <summary>The <see cref="ObservedReplica.DataBytes"/> of the primary.</summary>
    public long DataBytes => Record is { } record ? Replica(record.Primary)?.DataBytes ?? 0 : 0;

    internal string FailoverCommand => Command("failover");

    internal string SwitchoverCommand => Command("switchover");

    internal string VerifyCommand => Command("verify");

    internal string ForcedFailoverCommand => $"{FailoverCommand} --force --accept-data-loss {Uid}";

    public ObservedReplica? Replica(string node) => Nodes.FirstOrDefault(n => n.Node == node);

    /// <summary>A node that was not observed counts as silent for ever.</summary>
    internal ObservedReplica Observed(string node) => Replica(node) ?? new(node, TimeSpan.MaxValue);

    internal TimeSpan FailingFor(string node) => FailedAttempts.GetValueOrDefault(node);

    /// <summary>How long every resync of this secondary has failed.</summary>
    internal TimeSpan UnfilledFor(string node) => node == Record?.Secondary ? Stalls.SecondaryUnfilled : FailingFor(node);

    private string Command(string verb) =>
        Candidates is null ? $"coloctl local {verb} {Metadata.Name}" : $"kubectl colo {verb} -n {Metadata.Namespace} {Metadata.Name}";

    public NodeFacts? Facts(string node) => Candidates?.FirstOrDefault(n => n.Name == node);

    /// <summary>The size to which a copy can grow. Unlike its agent, the candidates know the space that other volumes reserved.</summary>
    public long? MaxSizeOf(ObservedReplica copy) =>
        copy.MaxSizeBytes is { } maxBytes && Facts(copy.Node)?.Pools.GetValueOrDefault(Spec.StoragePool) is { } pool
            ? Math.Min(maxBytes, copy.SizeBytes + Math.Clamp(pool.FreeBytes, 0, VolumeRules.MaxSizeBytes))
            : copy.MaxSizeBytes;

    private ByteQuantity? SizeUpTo(long maxBytes) =>
        Nodes.Where(n => n.SizeBytes <= maxBytes && n.SizeBytes % VolumeRules.GrainBytes == 0 && ReportTrust.MayBeNamed(this, n.Node))
            .Select(n => n.SizeBytes).DefaultIfEmpty().Max() is var largest && largest > (DiskSizeBefore?.Bytes ?? 0)
            ? new ByteQuantity(largest)
            : DiskSizeBefore;
}
