using System.Collections.ObjectModel;

namespace Colo.Control;

/// <summary>What the caller of the reconciler knows about a volume's surroundings. It reaches the planner as it is.</summary>
public record VolumeContext(VolumeIntent Intent)
{
    /// <summary>Must list all nodes of the cluster, because a missing node counts as removed. Null: the nodes are fixed.</summary>
    public IReadOnlyList<NodeFacts>? Candidates { get; init; }

    /// <summary>Nodes that have a finalizer on the volume. They get a delete call even if they report no replica.</summary>
    public IReadOnlyCollection<string> Holders { get; init; } = [];

    /// <summary>
    /// Unreachable agents that may hold copies, although the object says that the volume has never served. It may come from a backup.
    /// Empty for a volume that this process has seen unused since its creation.
    /// </summary>
    public IReadOnlyCollection<string> UnheardNodes { get; init; } = [];

    /// <summary>The nodes of the record whose copies have not confirmed it since a restore of etcd.</summary>
    public IReadOnlyCollection<string> UnconfirmedNodes { get; init; } = [];

    /// <summary>The nodes are expected to lose power and to return, so none counts as lost.</summary>
    public bool IsSiteShutDown { get; init; }

    /// <summary>The name of the ProtectedVirtualMachine that has this volume as a disk, or null.</summary>
    public string? Vm { get; init; }

    /// <summary>The node whose copy must stay until that VM has migrated, or null.</summary>
    public string? NodeHeldByVm { get; init; }

    /// <summary>Recent results by node. See <see cref="ConsumerPlan.PodsToCheck"/>.</summary>
    public IReadOnlyDictionary<string, PodCheck> Pods { get; init; } = ReadOnlyDictionary<string, PodCheck>.Empty;

    /// <summary>Needed only while the volume is filled from another volume or claim.</summary>
    public SourceVolume? SourceVolume { get; init; }

    public SourceSecret? SourceSecret { get; init; }

    /// <summary>Needed only while the volume is restored from a snapshot.</summary>
    public SourceSnapshot? SourceSnapshot { get; init; }

    /// <summary>Needed only while the volume is to be deleted. The reconciler adds the guests, and the planner the pods.</summary>
    public VolumeUse Use { get; init; } = VolumeUse.None;

    /// <summary>Why no further node may use the volume, or null. The workload may be running in another cluster.</summary>
    public string? SiteHold { get; init; }

    /// <summary>Set while a revert must not complete. See <see cref="GroupRevert"/>.</summary>
    public string? RevertAwaits { get; init; }

    /// <summary>The disks of this volume's VM, including this one. Null if it has no others, and avoids no node.</summary>
    public DiskGroup? Group { get; init; }
}
