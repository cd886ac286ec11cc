using Colo.Contracts;

namespace Colo.Control;

/// <summary>The whole input of the planner. The planner reads no clock and does no I/O, so the same input gives the same plan.</summary>
/// <param name="Nodes">The nodes that may hold a replica. Without candidates: all nodes, in order of preference.</param>
public sealed record VolumeInput(
    string Uid, ReplicatedVolumeSpec Spec, VolumeRecord? Record, IReadOnlyList<ObservedReplica> Nodes, VolumeIntent Intent)
{
    /// <summary>Names the volume in the commands that messages suggest.</summary>
    public ObjectMetadata Metadata { get; init; } = new() { Name = "NAME" };

    /// <summary>
    /// All nodes of the cluster. The list must be complete, because a missing node counts as removed. Null: the nodes are fixed.
    /// </summary>
    public IReadOnlyList<NodeFacts>? Candidates { get; init; }

    /// <summary>Nodes that have a finalizer on the volume. They get a delete call even if they report no replica.</summary>
    public IReadOnlyCollection<string> Holders { get; init; } = [];

    /// <summary>
    /// The highest revision of the record that was ever seen, by this process or in a report of an agent that is unreachable now.
    /// </summary>
    public long HighestRevision { get; init; }

    /// <summary>The newest record that this process has read or written.</summary>
    public VolumeRecord? NewestRecord { get; init; }

    /// <summary>The newer of <see cref="Record"/> and <see cref="NewestRecord"/>. It does not depend on any report.</summary>
    public VolumeRecord? KnownRecord => Record is null || RecordRecovery.Overrules(NewestRecord, Record) ? NewestRecord : Record;

    /// <summary>See <see cref="VolumeObserver.IsRecordConfirmed"/>.</summary>
    public bool IsRecordConfirmed { get; init; }

    /// <summary>Nodes whose reports the user allows to overrule the record.</summary>
    public IReadOnlyCollection<string> TrustedNodes { get; init; } = [];

    /// <summary>The last applied value of spec.placement.primaryNode. Null: unknown.</summary>
    public string? PrimaryNodeBefore { get; init; }

    /// <summary>Time after which a deletion skips an unreachable node. Null: never.</summary>
    public TimeSpan? DeadNodeGrace { get; init; }

    /// <summary>The disk size in the last status. Null: unknown.</summary>
    public ByteQuantity? DiskSizeBefore { get; init; }

    public Stalls Stalls { get; init; }

    public VerifyStatus? Verify { get; init; }

    public DateTimeOffset Now { get; init; }

    /// <summary>The time at which this control plane first observed the volume.</summary>
    public DateTimeOffset ObservedSince { get; init; }

    /// <summary>
    /// Null if no agent has reported a disk yet. New copies get this size, so a report cannot raise it above what a user asked for.
    /// </summary>
    public ByteQuantity? DiskSize => SizeUpTo(Math.Max(Spec.Size.Bytes, DiskSizeBefore?.Bytes ?? 0));

    /// <summary>Not checked against the spec. Use it only in messages.</summary>
    public ByteQuantity? ReportedDiskSize => SizeUpTo(long.MaxValue);

    /// <summary>The spec with the actual size of the disk, if that is known.</summary>
    public ReplicatedVolumeSpec SpecWithDiskSize => DiskSize is { } made ? Spec with { Size = made } : Spec;

    internal string FailoverCommand =>
        Candidates is null ? $"coloctl local failover {Metadata.Name}" : $"kubectl colo failover -n {Metadata.Namespace} {Metadata.Name}";

    public ObservedReplica? Replica(string node) => Nodes.FirstOrDefault(n => n.Node == node);

    public NodeFacts? Facts(string node) => Candidates?.FirstOrDefault(n => n.Name == node);

    private ByteQuantity? SizeUpTo(long maxBytes) =>
        Nodes.FirstOrDefault(n => n.SizeBytes > 0 && n.SizeBytes <= maxBytes && ReportTrust.MayBeNamed(this, n.Node)) is { } made
            ? new ByteQuantity(made.SizeBytes)
            : DiskSizeBefore;
}
