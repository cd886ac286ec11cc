using Colo.Contracts;

namespace Colo.Control;

/// <summary>Everything that a decision is made from. No clock, no I/O: the same input gives the same plan.</summary>
/// <param name="Record">Null if there is no record yet.</param>
/// <param name="Nodes">The nodes that may hold a replica. Without candidates: all nodes, in order of preference.</param>
public sealed record VolumeInput(
    string Uid, ReplicatedVolumeSpec Spec, VolumeRecord? Record, IReadOnlyList<ObservedReplica> Nodes, VolumeIntent Intent)
{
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

    /// <summary>The last applied value of spec.placement.primaryNode. Null: unknown.</summary>
    public string? PrimaryNodeBefore { get; init; }

    /// <summary>Time after which a deletion skips an unreachable node. Null: never.</summary>
    public TimeSpan? DeadNodeGrace { get; init; }

    /// <summary>The size of the disk as the last status gave it; null: unknown.</summary>
    public ByteQuantity? DiskSizeBefore { get; init; }

    /// <summary>The current or last verify, or null.</summary>
    public VerifyStatus? Verify { get; init; }

    public DateTimeOffset Now { get; init; }

    /// <summary>The time at which this control plane first observed the volume.</summary>
    public DateTimeOffset ObservedSince { get; init; }

    /// <summary>Null: there is no disk yet, or no agent that has it has answered.</summary>
    public ByteQuantity? DiskSize =>
        Nodes.FirstOrDefault(n => n.SizeBytes > 0) is { } made ? new ByteQuantity(made.SizeBytes) : DiskSizeBefore;

    /// <summary>The spec with the size that the disk has, if there is one.</summary>
    public ReplicatedVolumeSpec SpecWithDiskSize => DiskSize is { } made ? Spec with { Size = made } : Spec;

    public ObservedReplica? Replica(string node) => Nodes.FirstOrDefault(n => n.Node == node);

    public NodeFacts? Facts(string node) => Candidates?.FirstOrDefault(n => n.Name == node);
}
