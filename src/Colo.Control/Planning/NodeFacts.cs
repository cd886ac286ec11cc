using Colo.Contracts;

namespace Colo.Control;

/// <param name="FreeBytes">Space for new replicas, see <see cref="PoolStatus.RoomAfter(long)"/>.</param>
public sealed record PoolFacts(long FreeBytes, bool Healthy = true)
{
    /// <summary>The limit of the pool's file system. A copy is one file.</summary>
    public long MaxFileBytes { get; init; } = long.MaxValue;

    /// <summary>The free space above the minimum, less the data that copies are about to receive. A moved copy must fit.</summary>
    public long SpareBytes { get; init; } = long.MaxValue;

    /// <summary>
    /// The space for checksums that <see cref="FreeBytes"/> lacks. A copy of an existing volume may take it. Otherwise volumes that filled
    /// a pool before they had checksums could not be rebuilt in an equal one.
    /// </summary>
    public long ChecksumBytes { get; init; }
}

/// <summary>Placement's input for one node. A node that is not listed counts as removed.</summary>
public sealed record NodeFacts(string Name)
{
    private static readonly Dictionary<string, string> NoLabels = [];
    private static readonly Dictionary<string, PoolFacts> NoPools = [];

    public IReadOnlyDictionary<string, string> Labels { get; init; } = NoLabels;

    public bool AgentAnswers { get; init; }

    /// <summary>Its agent is of an earlier release, so it gets no third copy and is no target of a move.</summary>
    public bool IsAgentOutdated { get; init; }

    /// <summary>False: cordoned. Its primaries are switched over. A secondary stays while its primary's node is schedulable.</summary>
    public bool Schedulable { get; init; } = true;

    /// <summary>The node is tainted or belongs to the control plane. It gets a replica only by name, or if no other node fits.</summary>
    public bool IsAvoided { get; init; }

    /// <summary>The node gets no new replicas, and its replicas move away.</summary>
    public bool Excluded { get; init; }

    /// <summary>It is excluded because it does not match the selector of the storage nodes.</summary>
    public bool IsWithoutStorage { get; init; }

    /// <summary>The data that a new copy of this volume would receive. Only known in a thin pool.</summary>
    public long IncomingBytes { get; init; }

    /// <summary>It reports a copy of this volume that the record does not name. A new replica would replace that copy.</summary>
    public bool HasIgnoredCopy { get; init; }

    /// <summary>UIDs of the volumes whose primary the guests or pods of this node cannot reach.</summary>
    public IReadOnlyCollection<string> UnreachableVolumes { get; init; } = [];

    /// <summary>The agent answers, but its Node was deleted, and with it any label that excluded it. It gets no new replicas.</summary>
    public bool IsRemoved { get; init; }

    public IReadOnlyDictionary<string, PoolFacts> Pools { get; init; } = NoPools;

    /// <summary>Memory for buffers that no other volume has reserved. Null until its agent has reported.</summary>
    public long? FreeBufferMemoryBytes { get; init; }

    /// <summary>The number of additional replicas that the agent accepts. Null until it has reported.</summary>
    public int? FreeVolumes { get; init; }

    /// <summary>The node's free room for the pods of VMs, or null if unknown. Only a forecast reads it.</summary>
    public VmRoom? VmRoom { get; init; }

    public int Primaries { get; init; }

    public int Secondaries { get; init; }

    public bool HasRoomFor(ReplicatedVolumeSpec spec) =>
        FreeVolumes is not <= 0 && Pools.GetValueOrDefault(spec.StoragePool) is { } pool
        && pool.FreeBytes >= NeededBytes(spec) - pool.ChecksumBytes && pool.SpareBytes >= IncomingBytes;

    /// <summary>
    /// The pool space that a replica may need. Either node may become the secondary, whose buffer is in the pool if the spec requests that
    /// or memory is short.
    /// </summary>
    public long NeededBytes(ReplicatedVolumeSpec spec) =>
        spec.Size.Bytes + (spec.EffectiveCheckpointInterval is not null
            && !HasBufferMemory(spec) ? Math.Min(spec.Buffer.SizeLimit.Bytes, spec.Size.Bytes) : 0);

    /// <summary>Also true if the memory is unknown.</summary>
    public bool HasBufferMemory(ReplicatedVolumeSpec spec) =>
        spec.Buffer.Medium == BufferMedium.Memory && !(FreeBufferMemoryBytes < spec.Buffer.SizeLimit.Bytes);

    /// <summary>Accounts for a new replica that the agent does not report yet.</summary>
    public NodeFacts WithCopyOf(ReplicatedVolumeSpec spec, long dataBytes = 0) => this with
    {
        FreeVolumes = FreeVolumes - 1,
        Secondaries = Secondaries + 1,
        FreeBufferMemoryBytes = FreeBufferMemoryBytes - (spec.EffectiveCheckpointInterval is not null
            && HasBufferMemory(spec) ? spec.Buffer.SizeLimit.Bytes : 0),
        Pools = Pools.ToDictionary(
            p => p.Key,
            p => p.Key == spec.StoragePool
                ? p.Value with { FreeBytes = p.Value.FreeBytes - NeededBytes(spec), SpareBytes = p.Value.SpareBytes - dataBytes }
                : p.Value,
            StringComparer.Ordinal),
    };

    /// <summary>A new volume must leave the space of the checksums.</summary>
    internal NodeFacts ForNewVolume() => this with
    {
        Pools = Pools.ToDictionary(p => p.Key, p => p.Value with { ChecksumBytes = 0 }, StringComparer.Ordinal),
    };

    internal string? Label(string key) => Labels.GetValueOrDefault(key);
}
