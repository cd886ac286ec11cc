namespace Colo.Contracts;

/// <summary>The content of a ReplicatedVolume at one point in time. It is kept on the volume's nodes, in a backup, or both.</summary>
public sealed record ReplicatedVolumeSnapshot
{
    public const string KindName = "ReplicatedVolumeSnapshot";
    public const string Plural = "replicatedvolumesnapshots";

    /// <summary>
    /// Annotation on a snapshot. Names it on the volume's copies. The operator sets it once, so a name never has two contents. An
    /// object that is created with it, as in a restore from YAML, stands for that snapshot and takes no new one.
    /// </summary>
    public const string IdAnnotation = "colo.dev/snapshot-id";

    /// <summary>
    /// Request on a snapshot. Returns its unused volume to it. The value is the present time (RFC 3339), and expires after a minute. The
    /// answer is in <c>status.lastRevert</c>. If a space and <c>group</c> follow the time, all volumes of its group are reverted, or none.
    /// </summary>
    public const string RevertAnnotation = "colo.dev/revert";

    /// <summary>Ends the request for the revert of a whole group.</summary>
    public const string RevertGroupSuffix = " group";

    /// <summary>
    /// Annotation on a snapshot. It holds the content that this round of the volume's fill overwrites. So a new operator knows whether
    /// the revert has begun, and never repeats it.
    /// </summary>
    public const string SafetyAnnotation = "colo.dev/before-revert";

    /// <summary>Annotation on a snapshot. The operator records <c>status.consistency</c> in it, together with the ID.</summary>
    public const string ConsistencyAnnotation = "colo.dev/consistency";

    /// <summary>API group and version of the object.</summary>
    public string ApiVersion { get; init; } = ReplicatedVolume.GroupVersion;

    /// <summary>Kind of the object.</summary>
    public string Kind { get; init; } = KindName;

    public required ObjectMetadata Metadata { get; init; }

    /// <summary>Desired state of the snapshot.</summary>
    public required SnapshotSpec Spec { get; init; }

    /// <summary>Current state of the snapshot. The operator writes it.</summary>
    public SnapshotStatus? Status { get; init; }
}

public sealed record SnapshotSpec
{
    /// <summary>Name of a ReplicatedVolume in the same namespace. A snapshot that was imported from a backup has none.</summary>
    [Immutable]
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a volume in the same namespace")]
    public string? Volume { get; init; }

    /// <summary>Snapshots of one namespace that have the same group get one point in time.</summary>
    [Immutable]
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = VolumeRules.NameAllowed)]
    public string? Group { get; init; }

    /// <summary>Number of snapshots in the group. None is taken until all of them exist.</summary>
    [Immutable]
    [Bounds(Min = "1", Max = "32")]
    public int GroupSize { get; init; } = 1;

    /// <summary>
    /// Name of a ProtectedVirtualMachine whose disks are exactly the volumes of the group. Each member then also holds the VM's definition.
    /// `kubectl colo vm snapshot` sets it.
    /// </summary>
    [Immutable]
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a VM in the same namespace")]
    public string? Vm { get; init; }

    /// <summary>
    /// Policy for freezing the filesystems of that VM through its guest agent, or else the filesystem of a claim. The default is IfPossible
    /// for a VM, and otherwise Never.
    /// </summary>
    public FreezePolicy? Freeze { get; init; }

    /// <summary>
    /// Name of a backup target of the chart. The snapshot is Ready when its upload is complete. If you change or remove the name, the
    /// backup stays in the former target, and no longer belongs to this object.
    /// </summary>
    [Text(40, Pattern = VolumeRules.NamePattern, Allowed = "the name of a backup target")]
    public string? BackupTarget { get; init; }

    /// <summary>If false, the snapshot is removed from the nodes as soon as a newer one of its volume is in the same target.</summary>
    public bool KeepLocal { get; init; } = true;

    /// <summary>An existing backup in the target, as REPOSITORY/ID. `kubectl colo backup import` sets it.</summary>
    [Immutable]
    [Text(200, Pattern = "^[a-z0-9][-a-z0-9/]*/[0-9a-f]{64}$", Allowed = "REPOSITORY/ID")]
    public string? Backup { get; init; }

    /// <summary>If true, the upload reads the whole snapshot, and reuses only stored data that it has just read back.</summary>
    public bool? FullBackup { get; init; }

    /// <summary>If true, a restore from the backup gets zeroes for the blocks in status.backup.damage, instead of failing.</summary>
    public bool? SkipDamaged { get; init; }
}

public sealed record SnapshotStatus
{
    /// <summary>Summary of the state.</summary>
    public SnapshotPhase Phase { get; init; }

    /// <summary>Explanation of the phase.</summary>
    public string Message { get; init; } = "";

    /// <summary>ID of the snapshot on the volume's copies.</summary>
    public string? Id { get; init; }

    /// <summary>Time at which the snapshot was taken.</summary>
    public DateTimeOffset? Time { get; init; }

    /// <summary>Size of the disk at that time. A volume that is restored from it needs at least this size.</summary>
    public ByteQuantity? Size { get; init; }

    /// <summary>State of the filesystems at that time. Only the snapshot of a VM, or one that was to be frozen, has it.</summary>
    public SnapshotConsistency? Consistency { get; init; }

    /// <summary>Not used. The operator removes the value that a former release has stored.</summary>
    public string? VmDefinition { get; init; }

    /// <summary>Answer to the annotation colo.dev/read-definition, while that is set.</summary>
    public SealedDefinition? SealedDefinition { get; init; }

    /// <summary>Nodes that hold the snapshot.</summary>
    public IReadOnlyList<string> Nodes { get; init; } = [];

    /// <summary>Space that the snapshot takes on each node.</summary>
    public long UsedBytes { get; init; }

    /// <summary>State of the backup, if the snapshot has a target.</summary>
    public BackupStatus? Backup { get; init; }

    /// <summary>Answer to the last annotation colo.dev/revert.</summary>
    public RevertStatus? LastRevert { get; init; }

    /// <summary>The metadata.generation on which this status is based.</summary>
    public long? ObservedGeneration { get; init; }

    /// <summary>The conditions Ready and Protected.</summary>
    public IReadOnlyList<VolumeCondition> Conditions { get; init; } = [];
}

public enum SnapshotPhase
{
    /// <summary>It has not been taken yet. The message says why.</summary>
    Pending,

    /// <summary>It was taken, and its backup is not complete.</summary>
    Uploading,

    /// <summary>It can be restored.</summary>
    Ready,

    /// <summary>No node that answers holds it, or no copy can read some of its blocks. It has no complete backup.</summary>
    Unavailable,

    /// <summary>It is being removed.</summary>
    Deleting,
}

public sealed record RevertStatus
{
    /// <summary>Value of the annotation.</summary>
    public string RequestedAt { get; init; } = "";

    /// <summary>True if the revert has begun, and false if it was refused. The volume shows its progress as a fill.</summary>
    public bool Done { get; init; }

    /// <summary>Why it was refused, or which snapshot holds the former content.</summary>
    public string Message { get; init; } = "";
}

public sealed record BackupStatus
{
    /// <summary>The target that this state describes.</summary>
    public string? Target { get; init; }

    /// <summary>The stored backup as REPOSITORY/ID. The repository is relative to the target, and the ID is restic's.</summary>
    public string? Reference { get; init; }

    /// <summary>Share of the upload that is done.</summary>
    public double Percent { get; init; }

    /// <summary>Rate at which the snapshot is read.</summary>
    public long BytesPerSecond { get; init; }

    /// <summary>Estimated time until the upload is complete.</summary>
    public Duration? Remaining { get; init; }

    /// <summary>Bytes that this backup has added to the repository.</summary>
    public long StoredBytes { get; init; }

    /// <summary>Time at which the upload was complete.</summary>
    public DateTimeOffset? CompletedAt { get; init; }

    /// <summary>Cause of the last failure in CamelCase, such as WrongPassword. The upload is repeated.</summary>
    public string? Reason { get; init; }

    /// <summary>Explanation of the last failure.</summary>
    public string? Message { get; init; }

    /// <summary>The last check of the backup's repository.</summary>
    public BackupCheck? Check { get; init; }

    /// <summary>Set if the backup lacks data. It is uploaded again if a node has that data.</summary>
    public BackupLoss? Damage { get; init; }
}
