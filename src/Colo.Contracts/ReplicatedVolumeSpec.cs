using System.Text.Json.Serialization;

namespace Colo.Contracts;

// This file defines the fields of the spec. The initial value of a property is its default, its attributes are its limits, and its summary
// is its description in `kubectl explain` and docs/api.md. Run `make crds` after a change.

/// <summary>Desired state of a volume.</summary>
public sealed record ReplicatedVolumeSpec
{
    /// <summary>Size of the disk, such as 20Gi. Raise it to grow the disk while it is in use.</summary>
    [Bounds(Max = VolumeRules.MaxSize)]
    public required ByteQuantity Size { get; init; }

    /// <summary>
    /// Number of copies. You can change it while the disk is in use. With 1, the volume cannot fail over, and is lost with its node's disk.
    /// With 3, it still has two copies after the loss of a node.
    /// </summary>
    [Bounds(Min = "1", Max = "3")]
    public int Replicas { get; init; } = 2;

    /// <summary>How your own VM management uses the disk. A ProtectedVirtualMachine needs HighAvailability.</summary>
    public VolumeMode Mode { get; init; } = VolumeMode.HighAvailability;

    /// <summary>Name of the storage pool that holds the copy on each node.</summary>
    [Immutable]
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = VolumeRules.NameAllowed)]
    public string StoragePool { get; init; } = "default";

    /// <summary>Selects the nodes for the copies.</summary>
    public PlacementSpec Placement { get; init; } = new();

    /// <summary>
    /// The checkpoint buffer, in which the secondary keeps the blocks that it needs to return to the last checkpoint. A change applies
    /// when the secondary next gets a new buffer: at a resync, which you can request, or at a change of the primary.
    /// </summary>
    public BufferSpec Buffer { get; init; } = new();

    /// <summary>A checkpoint is a state of the disk to which a failover can return.</summary>
    public CheckpointSpec Checkpoint { get; init; } = new();

    /// <summary>Behaviour of the operator if a node is lost.</summary>
    public FailoverSpec Failover { get; init; } = new();

    /// <summary>Limits for the pods and guests that use the volume. Their requests wait beyond them. A change applies at once.</summary>
    public IoLimits? Limits { get; init; }

    /// <summary>A resync copies the blocks that the secondary lacks from the primary.</summary>
    public ResyncSpec Resync { get; init; } = new();

    /// <summary>A verify compares the two copies while the guest runs. It repairs damage, and saves blocks that differ.</summary>
    public VerifySpec Verify { get; init; } = new();

    /// <summary>Limits for the volume's snapshots. Beyond them, new snapshots wait.</summary>
    public SnapshotLimits Snapshots { get; init; } = new();

    /// <summary>Initial content of a new volume. The volume is not Ready until all copies hold it.</summary>
    public SourceSpec Source { get; init; } = new();

    /// <summary>
    /// If true, the volume keeps its initial content, and serves no pod and no writer. VMs of its namespace can share it as a CD, so the
    /// agent of every node can read it.
    /// </summary>
    [Immutable]
    public bool? ReadOnly { get; init; }

    /// <summary>The recovery point with its default. A mode that saves VM state returns to the disk of that state.</summary>
    [JsonIgnore]
    public RecoveryPoint EffectiveRecoveryPoint =>
        Failover.RecoveryPoint ?? (Mode == VolumeMode.HighAvailability ? RecoveryPoint.LatestWrite : RecoveryPoint.LastCheckpoint);

    /// <summary>The checkpoint interval with its default. Zero means only on request. Null means no checkpoints.</summary>
    [JsonIgnore]
    public TimeSpan? EffectiveCheckpointInterval =>
        Checkpoint.Interval?.Value ?? (EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint ? CheckpointSpec.DefaultInterval : null);
}

public enum VolumeMode
{
    /// <summary>You restart the VM after a failover.</summary>
    HighAvailability,

    /// <summary>You save VM state at each checkpoint. A failover discards later writes.</summary>
    MicroCheckpoint,

    /// <summary>Like MicroCheckpoint, with a writable disk for your secondary VM.</summary>
    Colo,
}

public sealed record PlacementSpec
{
    private const string LabelKeyPattern = @"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$";
    private const string NodePattern = @"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*)?$";

    /// <summary>The node label whose value must differ between the two nodes, such as topology.kubernetes.io/zone.</summary>
    [Text(317, Pattern = LabelKeyPattern, Allowed = "a label key")]
    public string TopologyKey { get; init; } = "kubernetes.io/hostname";

    /// <summary>Labels that both nodes must have.</summary>
    [Map(maxEntries: 64, maxValueLength: 63)]
    public IReadOnlyDictionary<string, string> NodeSelector { get; init; } = new Dictionary<string, string>(StringComparer.Ordinal);

    /// <summary>
    /// The node for the primary. If it is empty, or the node cannot take the volume, the operator chooses a node. If no node has this name,
    /// the volume is not placed. If you change it to the node of the secondary, the operator switches the volume over.
    /// A volume with one copy moves to the node that you change it to.
    /// </summary>
    [Text(253, Pattern = NodePattern, Allowed = "a node name or empty")]
    public string PrimaryNode { get; init; } = "";

    /// <summary>
    /// The node for a new secondary. If it is empty, the operator chooses a node. If no node has this name, the volume is not placed.
    /// A change does not move a copy.
    /// </summary>
    [Text(253, Pattern = NodePattern, Allowed = "a node name or empty")]
    public string SecondaryNode { get; init; } = "";
}

public sealed record BufferSpec
{
    /// <summary>Storage medium of the buffer.</summary>
    public BufferMedium Medium { get; init; } = BufferMedium.Memory;

    /// <summary>Maximum size of the buffer on the secondary's node.</summary>
    [Bounds(Min = "4Mi")] // A smaller buffer would be filled by its own metadata.
    [Bounds(Max = "64Gi", ForNewVolumes = true)] // One volume must not claim all the memory or the whole pool of a node.
    public ByteQuantity SizeLimit { get; init; } = ByteQuantity.FromGibibytes(2);

    /// <summary>Action to take when the buffer reaches its limit.</summary>
    public BufferFullPolicy OnFull { get; init; } = BufferFullPolicy.Checkpoint;
}

public sealed record CheckpointSpec
{
    /// <summary>A compromise between how much a failover loses and how often the guest's filesystems are frozen.</summary>
    internal static readonly TimeSpan DefaultInterval = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Time between checkpoints. A nearly full buffer can cause one earlier. The default is 30s if the recovery point is LastCheckpoint.
    /// Otherwise a volume without this field takes no checkpoints. It still reserves buffer.sizeLimit for resyncs.
    /// </summary>
    [Bounds(Min = "100ms", Zero = "only on request")]
    public Duration? Interval { get; init; }

    /// <summary>Method of freezing the guest's filesystems during a checkpoint.</summary>
    public QuiesceMode Quiesce { get; init; } = QuiesceMode.None;
}

public enum QuiesceMode
{
    /// <summary>They are not frozen. The checkpoint is crash-consistent.</summary>
    None,

    /// <summary>
    /// The QEMU guest agent freezes them. This needs KubeVirt, the chart value kubevirt.freeze, and a claim or the label colo.dev/vmi.
    /// </summary>
    GuestAgent,
}

public sealed record FailoverSpec
{
    /// <summary>Selects automatic or manual failover.</summary>
    public FailoverMode Policy { get; init; } = FailoverMode.Automatic;

    /// <summary>
    /// State of the disk after a failover. The default is LatestWrite in mode HighAvailability, and LastCheckpoint in the other modes.
    /// In mode HighAvailability, an automatic failover keeps every write if the primary's agent still answers, is still connected to the
    /// secondary, or was stopped in order,
    /// unless checkpoint.interval is 0s.
    /// </summary>
    public RecoveryPoint? RecoveryPoint { get; init; }

    /// <summary>
    /// Time for which the primary's agent must be unreachable, by the operator's clock, before a failover starts. With the recovery point
    /// LatestWrite, a value below 3s also applies to a dead secondary, and to the takeover of a VM with this disk.
    /// </summary>
    [Bounds(Min = "500ms", Max = "5m")]
    public Duration HeartbeatTimeout { get; init; } = Duration.FromSeconds(3);

    /// <summary>
    /// Time for which the secondary's node may be unreachable before the operator rebuilds the copy on another node. If the node returns
    /// earlier, only changed blocks are copied. A copy stays on a node that answers while an NBD guest needs it there.
    /// A fill or revert waits at most 30 seconds.
    /// </summary>
    [Bounds(Min = "30s", Zero = "never")] // A restart of an agent must not cause a full copy.
    public Duration ReplaceAfter { get; init; } = new(TimeSpan.FromMinutes(10));
}

public enum FailoverMode
{
    /// <summary>The operator starts it if the primary is lost and the secondary is in sync.</summary>
    Automatic,

    /// <summary>You start it with `kubectl colo failover`.</summary>
    Manual,
}

public sealed record ResyncSpec
{
    /// <summary>Maximum rate at which a resync sends data. Zeroes do not count. A change applies at once.</summary>
    [Bounds(Min = "0", Zero = "no limit")]
    public long MaxBytesPerSecond { get; init; }
}

public sealed record VerifySpec
{
    /// <summary>Time between two verifies.</summary>
    [Bounds(Min = "1m", Zero = "only on request")]
    public Duration Interval { get; init; } = new(TimeSpan.FromDays(7));

    /// <summary>Maximum rate at which a verify reads each copy. Holes do not count. A change applies at once.</summary>
    [Bounds(Min = "0", Zero = "no limit")]
    public long MaxBytesPerSecond { get; init; } = 64 << 20;
}

public sealed record SnapshotLimits
{
    /// <summary>Maximum number of snapshots on the volume's nodes.</summary>
    [Bounds(Min = "0", Max = "64")] // A replica's state lists them, and must fit into its preallocated slot.
    public int MaxCount { get; init; } = 64;

    /// <summary>No snapshot is taken while the existing ones take more than this on each node. By default there is no limit.</summary>
    public ByteQuantity? MaxSize { get; init; }
}

public sealed record SourceSpec
{
    /// <summary>URL of a raw, ISO, qcow2, VMDK, VHD, VHDX or VDI image. It may be compressed, or in a tar archive or OVA.</summary>
    [Text(2048, MinLength = 1, Pattern = "^https?://[!-~]+$", Allowed = "an http:// or https:// URL", ForNewVolumes = true)]
    public string? Url { get; init; }

    /// <summary>URI of an NBD export. Nothing may write to it until the volume is filled.</summary>
    [Text(2048, MinLength = 1, Pattern = "^nbd://[!->@-~]+$", Allowed = "nbd://HOST[:PORT][/EXPORT]", ForNewVolumes = true)]
    public string? Nbd { get; init; }

    /// <summary>Checksum of the file at the URL, or of the whole NBD export. A fill over http:// or nbd:// waits for it.</summary>
    [Text(135, Pattern = "^(sha256:[0-9a-fA-F]{64}|sha512:[0-9a-fA-F]{128})$", Allowed = "sha256:HEX or sha512:HEX")]
    public string? Checksum { get; init; }

    /// <summary>With raw, the bytes at the URL are the disk. By default, the agent recognizes the format by the content.</summary>
    [Text(3, Pattern = "^raw$", Allowed = "raw")]
    public string? Format { get; init; }

    /// <summary>Name of a Secret in the same namespace, with credentials or a private authority for the URL.</summary>
    [Text(253, Pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", Allowed = "the name of a Secret in the same namespace")]
    public string? SecretName { get; init; }

    /// <summary>Name of a ReplicatedVolume in the same namespace. The copy waits while that volume is in use.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public string? Volume { get; init; }

    /// <summary>Name of a PersistentVolumeClaim of this driver in the same namespace. The copy waits while a pod uses it.</summary>
    [Text(253, Pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", Allowed = "the name of a claim in the same namespace", ForNewVolumes = true)]
    public string? Pvc { get; init; }

    /// <summary>Name of a ReplicatedVolumeSnapshot in the same namespace. It is read from a node, or else from its backup.</summary>
    [Text(253, Pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$", Allowed = "the name of a snapshot in the same namespace")]
    public string? Snapshot { get; init; }

    /// <summary>If true, the volume waits until `kubectl colo upload` has sent its content.</summary>
    public bool? Upload { get; init; }

    [JsonIgnore]
    public bool IsEmpty => (Url ?? Nbd ?? Volume ?? Pvc ?? Snapshot) is null && Upload != true;

    /// <summary>Stands for these settings in the record. A source without a format has the same ID as in older versions.</summary>
    [JsonIgnore]
    public string Id => Snapshot is not null ? VolumeFill.IdOf(nameof(Snapshot), Snapshot)
        : Upload == true ? VolumeFill.IdOf(nameof(Upload))
        : Format is null ? VolumeFill.IdOf(Url, Nbd, Checksum, Volume, Pvc)
        : VolumeFill.IdOf(Url, Nbd, Checksum, Volume, Pvc, Format);
}
