namespace Colo.Contracts;

/// <summary>The pools, links and orphans of one node. crds/colo.dev_colonodes.yaml describes the fields.</summary>
public sealed record ColoNode
{
    public const string KindName = "ColoNode";
    public const string Plural = "colonodes";

    /// <summary>With the longest names, the object stays below half of etcd's limit.</summary>
    public const int MaxOrphans = 1000;

    public string ApiVersion { get; init; } = ReplicatedVolume.GroupVersion;

    public string Kind { get; init; } = KindName;

    public required ObjectMetadata Metadata { get; init; }

    public NodeRequest? Request { get; init; }

    public ColoNodeStatus Status { get; init; } = new();
}

/// <summary>Deletes these orphans, if there are any, and refreshes the status.</summary>
public sealed record NodeRequest(string Id, string Leader, IReadOnlyList<string> DeleteOrphans);

public sealed record NodeAnswer(string Id, IReadOnlyList<OrphanRefusal> Refusals);

public sealed record OrphanRefusal(string Uid, string Reason);

public sealed record ColoNodeStatus
{
    public string Leader { get; init; } = "";

    public bool Online { get; init; }

    public bool Cordoned { get; init; }

    public bool Excluded { get; init; }

    public bool WithoutStorage { get; init; }

    /// <summary>Null without a replication network.</summary>
    public NodeNetwork? Network { get; init; }

    public bool Removed { get; init; }

    public string Finalizer { get; init; } = "";

    /// <summary>The chart's policy refuses the deletion of the CRDs meanwhile. It cannot read the volumes of all namespaces.</summary>
    public bool HasVolumes { get; init; }

    /// <summary>Some users of the node's primaries. The chart's policy refuses <c>helm uninstall</c> while there is one.</summary>
    public IReadOnlyList<string> InUse { get; init; } = [];

    public IReadOnlyList<NodePool> Pools { get; init; } = [];

    /// <summary>Null if the installation runs no VMs, or the node's pods were not read yet.</summary>
    public VmRoom? VmRoom { get; init; }

    public IReadOnlyList<Orphan> Orphans { get; init; } = [];

    /// <summary>Why <see cref="Orphans"/> may be incomplete or outdated. Null if it is neither.</summary>
    public string? Incomplete { get; init; }

    public NodeAnswer? Answer { get; init; }
}

/// <param name="RoomBytes">The space that placement may give to new copies.</param>
/// <param name="Copies">Includes orphans and copies that were set aside.</param>
public sealed record NodePool(
    string Name, long TotalBytes, long FreeBytes, long RoomBytes, int Copies, string? Fault = null, long SnapshotBytes = 0,
    bool Overcommitted = false)
{
    /// <summary>Null unless the pool is thin.</summary>
    public long? CapacityBytes { get; init; }

    public long? MinFreeBytes { get; init; }

    /// <summary>Null if the agent does not report it.</summary>
    public long? RepairedBlocks { get; init; }

    public bool IsBelowMinimum() => FreeBytes < MinFreeBytes;
}

public sealed record NodeNetwork(string Selector, IReadOnlyList<string> Addresses, IReadOnlyList<NodeLink> Links, string? Fault = null);

public sealed record NodeLink(string Node, string Interface, int Mtu, LinkState State);

/// <summary>A copy whose UID is not the <see cref="ReplicatedVolume.DataUid"/> of any volume. Namespace and name may be empty.</summary>
public sealed record Orphan(string Uid, string Namespace, string Name, string Pool, long SizeBytes, CopyState State);
