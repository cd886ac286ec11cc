namespace Colo.Contracts;

/// <summary>
/// Current state of a volume. In Kubernetes, some of its fields hold the <see cref="VolumeRecord"/>. Only <see
/// cref="VolumeRecordObject"/> may write those.
/// </summary>
public sealed record ReplicatedVolumeStatus
{
    /// <summary>Summary of the volume's state. It is not updated while no operator runs. Check lastUpdateTime.</summary>
    public VolumePhase Phase { get; init; }

    /// <summary>Explanation of the phase.</summary>
    public string Message { get; init; } = "";

    /// <summary>
    /// UID of the former object whose copies this volume has adopted. It replaces metadata.uid in the names of directories, sockets and
    /// exports. Absent unless the object was restored.
    /// </summary>
    public string? AdoptedUid { get; init; }

    /// <summary>The term increases with every change of the primary. Copies reject writes of an older term.</summary>
    public long Term { get; init; }

    /// <summary>The node of the primary. Only this node may acknowledge writes in this term.</summary>
    public string CurrentPrimary { get; init; } = "";

    /// <summary>
    /// The node that is to be the primary. It differs from <see cref="CurrentPrimary"/> during a failover or switchover.
    /// With one copy, it is the target of a requested move, or empty.
    /// </summary>
    public string TargetPrimary { get; init; } = "";

    /// <summary>The last spec.placement.primaryNode that the operator processed. If the spec differs, a switchover is pending.</summary>
    public string? ObservedPrimaryNode { get; init; }

    /// <summary>
    /// The record's revision when a user last chose the primary of a volume in use. The primary follows only a consumer with a higher
    /// token.
    /// </summary>
    public long? PrimaryChosenAtRevision { get; init; }

    /// <summary>The node of the secondary. With several, it is one that is in sync, if any is.</summary>
    public string CurrentSecondary { get; init; } = "";

    /// <summary>The further secondaries of a volume with three copies, or of one whose secondary is moving.</summary>
    public IReadOnlyList<SecondaryCopy>? OtherSecondaries { get; init; }

    /// <summary>The node to which a secondary is moving. The field resync shows the progress.</summary>
    public string? NextSecondary { get; init; }

    /// <summary>State of the secondary.</summary>
    public SecondaryState SecondaryState { get; init; } = SecondaryState.None;

    /// <summary>Number of copies that hold every acknowledged write, including the primary.</summary>
    public int CopiesInSync { get; init; }

    /// <summary>
    /// Revision of the volume's record, which consists of term, currentPrimary, currentSecondary, otherSecondaries, nextSecondary,
    /// secondaryState, initialized, consumers, minSizeBytes and the fields whose names start with "record". It increases with each change
    /// of the record.
    /// </summary>
    public long? RecordRevision { get; init; }

    /// <summary>The last term that may have begun without some acknowledged writes. Guests of earlier terms get I/O errors.</summary>
    public long? RecordRollbackTerm { get; init; }

    /// <summary>Random ID of the record. It never changes. Each copy stores it and rejects calls for another record.</summary>
    public string? RecordId { get; init; }

    /// <summary>True once a guest may have written to the volume. From then on its primary never starts with an empty disk.</summary>
    public bool? Initialized { get; init; }

    /// <summary>
    /// Generation ID of the data when the copies were last in sync. A copy that never had it is outdated and does not serve.
    /// </summary>
    public string? RecordContent { get; init; }

    /// <summary>State of the copy from spec.source. Absent if the volume started empty.</summary>
    public VolumeFill? RecordFill { get; init; }

    /// <summary>The nodes that may use the volume as a block device. Absent if there are none.</summary>
    public IReadOnlyList<VolumeConsumer>? Consumers { get; init; }

    /// <summary>Target of the latest growth, if there was one. A smaller copy grows to this size before it takes over.</summary>
    public long? MinSizeBytes { get; init; }

    /// <summary>Actual size of the disk. It is below spec.size until a growth is done. Absent until the disk is created.</summary>
    public ByteQuantity? Size { get; init; }

    /// <summary>One entry for each node that holds a copy, including former copies that are not deleted yet.</summary>
    public IReadOnlyList<ReplicaStatus> Replicas { get; init; } = [];

    /// <summary>The rule that keeps a failover waiting. Absent if none does.</summary>
    public FailoverHold? FailoverHold { get; init; }

    /// <summary>Nodes that wait for access to the volume. At most 8 are listed.</summary>
    public IReadOnlyList<WaitingConsumer>? WaitingConsumers { get; init; }

    /// <summary>True while an NBD client or a VM has the volume open. Absent otherwise.</summary>
    public bool? GuestConnected { get; init; }

    /// <summary>The NBD endpoint for the guest.</summary>
    public VolumeEndpoint? Endpoint { get; init; }

    /// <summary>The last checkpoint.</summary>
    public CheckpointStatus? Checkpoint { get; init; }

    /// <summary>Usage of the secondary's checkpoint buffer.</summary>
    public BufferStatus? Buffer { get; init; }

    /// <summary>Progress of the copy from spec.source. Absent once the volume is filled.</summary>
    public FillStatus? Fill { get; init; }

    /// <summary>Progress of the running resync.</summary>
    public ResyncStatus? Resync { get; init; }

    /// <summary>The running verify, or the last one.</summary>
    public VerifyStatus? Verify { get; init; }

    /// <summary>Result of the last request that a user made with `kubectl colo` or an annotation.</summary>
    public RequestStatus? LastRequest { get; init; }

    /// <summary>Replication errors that are not cleared yet.</summary>
    public IReadOnlyList<VolumeError> Errors { get; init; } = [];

    /// <summary>
    /// The conditions Ready, Protected, FullyReplicated, Degraded, Resyncing, FailoverInProgress, SpecApplied, BufferFull, DataDamaged,
    /// MountDead, SnapshotsProtected, BackupsReachable and ControlPlaneSurvives.
    /// </summary>
    public IReadOnlyList<VolumeCondition> Conditions { get; init; } = [];

    /// <summary>
    /// Time at which the operator last wrote this status. It does so at least every 3 minutes, or less often if there are more than 300
    /// volumes. If this time is older, the operator may be down and the phase may be wrong.
    /// </summary>
    public DateTimeOffset? LastUpdateTime { get; init; }

    /// <summary>The metadata.generation on which this status is based.</summary>
    public long? ObservedGeneration { get; init; }
}

public enum VolumePhase
{
    /// <summary>The volume has no nodes yet.</summary>
    Pending,

    /// <summary>Its copies are being created.</summary>
    Provisioning,

    /// <summary>The secondary is catching up.</summary>
    Syncing,

    /// <summary>A secondary is in sync, so the volume can fail over.</summary>
    Protected,

    /// <summary>The volume cannot fail over, because a copy is unavailable or behind.</summary>
    Degraded,

    /// <summary>The primary is changing.</summary>
    FailingOver,

    /// <summary>No copy can be served.</summary>
    Faulted,

    /// <summary>Its copies are being deleted.</summary>
    Deleting,

    /// <summary>The volume is served, and spec.replicas is 1.</summary>
    SingleCopy,
}

public sealed record ReplicaStatus
{
    /// <summary>Name of the node.</summary>
    public required string Node { get; init; }

    /// <summary>IP address at which the operator calls the node's agent.</summary>
    public string? PodIP { get; init; }

    /// <summary>Role of the copy.</summary>
    public Role Role { get; init; }

    /// <summary>The state that the agent reports, or Unreachable.</summary>
    public string State { get; init; } = "";

    /// <summary>True if the agent is reachable and its storage works. An online copy may still be out of sync.</summary>
    public bool Online { get; init; }

    /// <summary>True if the copy holds every acknowledged write.</summary>
    public bool InSync { get; init; }

    /// <summary>The highest term this copy has seen.</summary>
    public long Term { get; init; }

    /// <summary>Generation ID of the copy. It changes when the copy is rebuilt.</summary>
    public string? GenerationID { get; init; }

    /// <summary>Time of the last report from the agent.</summary>
    public DateTimeOffset? LastSeen { get; init; }

    /// <summary>Description of the copy's fault.</summary>
    public string? Error { get; init; }

    /// <summary>Coverage and findings of the checksums of its blocks. While the copy is unavailable, this is its last report.</summary>
    public ChecksumStatus? Checksums { get; init; }
}

public sealed record WaitingConsumer
{
    /// <summary>Name of the node.</summary>
    public required string Node { get; init; }

    /// <summary>The reason why the node may not use the volume.</summary>
    public string Message { get; init; } = "";
}

public sealed record VolumeEndpoint
{
    /// <summary>Path of the unix socket, on the nodes of both copies.</summary>
    public string? Unix { get; init; }

    /// <summary>URI for NBD clients over TCP. With the chart it names a Service, and does not change.</summary>
    public string? Tcp { get; init; }

    /// <summary>URI for NBD clients, such as <c>nbd+unix:///export?socket=/path</c>.</summary>
    public string? Uri { get; init; }

    /// <summary>URI of the secondary VM's disk, if it is exported.</summary>
    public string? SecondaryUri { get; init; }
}

public sealed record CheckpointStatus
{
    /// <summary>Number of completed checkpoints.</summary>
    public long Sequence { get; init; }

    /// <summary>Time of the last checkpoint.</summary>
    public DateTimeOffset? LastTime { get; init; }

    /// <summary>Time for which the last checkpoint paused the guest's writes.</summary>
    public Duration? LastPause { get; init; }

    /// <summary>Amount of data that the secondary has buffered since the last checkpoint.</summary>
    public ByteQuantity BufferedBytes { get; init; }
}

public sealed record BufferStatus
{
    /// <summary>Current size of the buffer.</summary>
    public ByteQuantity Used { get; init; }

    /// <summary>Maximum size of the buffer.</summary>
    public ByteQuantity Limit { get; init; }
}

public sealed record FillStatus
{
    /// <summary>The current step.</summary>
    public FillStep Step { get; init; }

    /// <summary>Progress of this step from 0 to 100. It stays 0 if the server does not name the image's size.</summary>
    public double Percent { get; init; }

    /// <summary>Amount of data that this step has processed.</summary>
    public ByteQuantity Done { get; init; }

    /// <summary>The reason why the fill waits or has failed, and what to do.</summary>
    public string Message { get; init; } = "";
}

public sealed record ResyncStatus
{
    /// <summary>Progress from 0 to 100.</summary>
    public double Percent { get; init; }

    /// <summary>Amount of data that remains to be copied.</summary>
    public ByteQuantity BytesRemaining { get; init; }

    /// <summary>Estimated time of completion at the current rate.</summary>
    public DateTimeOffset? EstimatedFinish { get; init; }
}

public sealed record VerifyStatus
{
    /// <summary>ID of the verify. If a user requested it, this is the value of the request's annotation.</summary>
    public string Id { get; init; } = "";

    /// <summary>State of the verify.</summary>
    public VerifyState State { get; init; }

    /// <summary>Progress from 0 to 100.</summary>
    public double Percent { get; init; }

    /// <summary>Size of the blocks (64Ki each) that differed although both copies could read them.</summary>
    public ByteQuantity DifferentBytes { get; init; }

    /// <summary>Size of the blocks that were damaged or unreadable on one copy, and were repaired from the other.</summary>
    public ByteQuantity? RepairedBytes { get; init; }

    /// <summary>True if the volume had only one copy, which was read.</summary>
    public bool? SingleCopy { get; init; }

    /// <summary>Start time.</summary>
    public DateTimeOffset? Started { get; init; }

    /// <summary>End time. Absent while the verify runs.</summary>
    public DateTimeOffset? Ended { get; init; }

    /// <summary>The reason why the verify did not complete, what it found in snapshots, or the result of a choice.</summary>
    public string Message { get; init; } = "";

    /// <summary>End time of the last complete verify.</summary>
    public DateTimeOffset? LastCompleted { get; init; }
}

public sealed record RequestStatus
{
    /// <summary>The kind of request: switchover, checkpoint, failover, resync or verify. For a VM: failover or test-failover.</summary>
    public required string Verb { get; init; }

    /// <summary>Outcome of the request.</summary>
    public RequestOutcome Outcome { get; init; }

    /// <summary>Explanation of the outcome.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the outcome. For a VM, the time of the request.</summary>
    public DateTimeOffset Time { get; init; }
}

public enum RequestOutcome
{
    /// <summary>The request is in progress. A VM's request keeps this outcome, and record.lastFailover has its result.</summary>
    Accepted,

    /// <summary>The request is complete.</summary>
    Fulfilled,

    /// <summary>The operator rejected the request and changed nothing.</summary>
    Refused,

    /// <summary>The operator accepted the request but could not complete it.</summary>
    Failed,
}

/// <summary>One of the seven errors of COLO block replication. It is reported until a checkpoint or a user clears it.</summary>
public sealed record VolumeError
{
    /// <summary>The node that reported the error. The cause may be on the other node.</summary>
    public required string Node { get; init; }

    /// <summary>Number of the error in the design of COLO block replication, from 1 to 7.</summary>
    public int Number { get; init; }

    /// <summary>Machine-readable name of the error.</summary>
    public string Name { get; init; } = "";

    /// <summary>Description of the error.</summary>
    public string Message { get; init; } = "";
}

public sealed record VolumeCondition
{
    /// <summary>Name of the condition.</summary>
    public required string Type { get; init; }

    /// <summary>True, False or Unknown.</summary>
    public required string Status { get; init; }

    /// <summary>Machine-readable reason in CamelCase.</summary>
    public required string Reason { get; init; }

    /// <summary>Human-readable explanation.</summary>
    public string Message { get; init; } = "";

    /// <summary>Time of the last change of the status. A new reason or message does not change it.</summary>
    public DateTimeOffset? LastTransitionTime { get; init; }

    /// <summary>The metadata.generation on which this condition is based.</summary>
    public long? ObservedGeneration { get; init; }
}

public static class ConditionType
{
    /// <summary>True if the primary serves reads and writes.</summary>
    public const string Ready = "Ready";

    /// <summary>True if the primary and a secondary hold every acknowledged write, so the volume can fail over.</summary>
    public const string Protected = "Protected";

    /// <summary>False while fewer than <c>spec.replicas</c> copies are in sync and available. The message names the cause.</summary>
    public const string FullyReplicated = "FullyReplicated";

    /// <summary>True in the phases Degraded and Faulted.</summary>
    public const string Degraded = "Degraded";

    /// <summary>True while one copy receives the blocks that it lacks.</summary>
    public const string Resyncing = "Resyncing";

    /// <summary>True during a failover or a switchover.</summary>
    public const string FailoverInProgress = "FailoverInProgress";

    /// <summary>True from a verify that found different blocks until a user chooses one version. Otherwise absent.</summary>
    public const string CopiesDiffered = "CopiesDiffered";

    /// <summary>True if a checkpoint buffer is close to <c>spec.buffer.sizeLimit</c>.</summary>
    public const string BufferFull = "BufferFull";

    /// <summary>True if a copy has blocks that are unreadable or do not match their checksums. It does not change the phase.</summary>
    public const string DataDamaged = "DataDamaged";

    /// <summary>True while a pod has a device or filesystem of the volume that has failed for good. Only in Kubernetes.</summary>
    public const string MountDead = "MountDead";

    /// <summary>False if a copy lacks a snapshot that has no backup. Absent until the volume has a snapshot. Only in Kubernetes.</summary>
    public const string SnapshotsProtected = "SnapshotsProtected";

    /// <summary>
    /// False if the failure of one node of the volume also stops the control plane, so that the volume can neither fail over nor accept
    /// writes. Absent if no Node has a role in the control plane, as in a managed cluster. Only in Kubernetes.
    /// </summary>
    public const string ControlPlaneSurvives = "ControlPlaneSurvives";

    /// <summary>
    /// True if another cluster has taken over the volume's backups. Unknown while its target cannot be read after an outage of the site.
    /// In both cases no VM boots and no pod starts with it. Absent until one of them occurs. Only in Kubernetes.
    /// </summary>
    public const string Superseded = "Superseded";

    /// <summary>
    /// False while a target with backups of the volume cannot be read. The operator tries that every minute. Absent until it has failed
    /// once. Only in Kubernetes.
    /// </summary>
    public const string BackupsReachable = "BackupsReachable";

    /// <summary>False if the operator cannot apply a part of the spec, such as an invalid value or a new size.</summary>
    public const string SpecApplied = "SpecApplied";

    /// <summary>Only on a VM with an anti-affinity group. False while another VM of the group runs on its node.</summary>
    public const string Apart = "Apart";

    /// <summary>Only on a VM. True if it can migrate to its other node now, or is migrating.</summary>
    public const string Migratable = "Migratable";

    /// <summary>Only on a VM, and only while it is False. Its spec or its surroundings would prevent its next boot.</summary>
    public const string Bootable = "Bootable";
}
