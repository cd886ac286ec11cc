namespace Colo.Operator.Cluster;

/// <summary>
/// Event reasons. Alerts depend on these names. <c>make reference</c> copies the summaries into docs/reference/events.md.
/// </summary>
public static class EventReason
{
    /// <summary>Normal on a volume. A new volume is served for the first time.</summary>
    public const string Provisioned = "Provisioned";

    /// <summary>Normal on a volume. A restored object has taken over the copies that the nodes still hold.</summary>
    public const string Adopted = "Adopted";

    /// <summary>Normal on a volume. The disk has reached a larger size.</summary>
    public const string Grown = "Grown";

    /// <summary>Normal on a volume. All copies hold the content of <c>spec.source</c>.</summary>
    public const string Filled = "Filled";

    /// <summary>Warning on a volume. The content of <c>spec.source</c> could not be copied. The message names the cause.</summary>
    public const string FillFailed = "FillFailed";

    /// <summary>Normal on a volume. At least two nodes hold every acknowledged write.</summary>
    public const string Protected = "Protected";

    /// <summary>Warning on a volume. The volume has lost its protection. The message names the cause.</summary>
    public const string Degraded = "Degraded";

    /// <summary>Warning on a volume. A checkpoint could not be taken.</summary>
    public const string CheckpointFailed = "CheckpointFailed";

    /// <summary>Normal on a volume. All three copies hold every acknowledged write.</summary>
    public const string FullyReplicated = "FullyReplicated";

    /// <summary>Warning on a volume. It can fail over, but has fewer copies in sync than <c>spec.replicas</c>.</summary>
    public const string CopyMissing = "CopyMissing";

    /// <summary>Warning on a volume. The secondary starts to take over from the primary.</summary>
    public const string FailingOver = "FailingOver";

    /// <summary>Warning on a volume. A failover is complete, and the new primary serves.</summary>
    public const string FailedOver = "FailedOver";

    /// <summary>Normal on a volume. A planned change of the primary is complete.</summary>
    public const string SwitchedOver = "SwitchedOver";

    /// <summary>Normal on a volume. A resync of a secondary has started.</summary>
    public const string ResyncStarted = "ResyncStarted";

    /// <summary>Normal on a volume. A move of the secondary has begun, ended or was cancelled.</summary>
    public const string SecondaryMoves = "SecondaryMoves";

    /// <summary>Normal on a volume. The secondary is in sync after a resync.</summary>
    public const string ResyncFinished = "ResyncFinished";

    /// <summary>
    /// Warning on a volume. The secondary could not keep its content from before the resync. It cannot take over until the resync ends.
    /// </summary>
    public const string OlderContentDropped = "OlderContentDropped";

    /// <summary>
    /// Warning on a volume. The primary lost its write cache, and could not copy it back. Writes that the guest had not flushed may be
    /// lost.
    /// </summary>
    public const string UnflushedWritesLost = "UnflushedWritesLost";

    /// <summary>Warning on a volume. A node has returned with an outdated copy, which is not served.</summary>
    public const string StaleReplicaRefused = "StaleReplicaRefused";

    /// <summary>
    /// Warning on a volume. The former primary returned after a failover with data loss, and its divergent writes were discarded.
    /// </summary>
    public const string RolledBack = "RolledBack";

    /// <summary>Warning on a volume. A checkpoint buffer is close to <c>spec.buffer.sizeLimit</c>.</summary>
    public const string BufferPressure = "BufferPressure";

    /// <summary>Warning on a volume. An agent reports a new error. It is also in <c>status.errors</c>.</summary>
    public const string ReplicationError = "ReplicationError";

    /// <summary>Normal on a volume. A request, such as a switchover, was carried out.</summary>
    public const string RequestFulfilled = "RequestFulfilled";

    /// <summary>Warning on a volume. A request was invalid, could not be carried out, or has expired.</summary>
    public const string RequestRefused = "RequestRefused";

    /// <summary>Warning on a volume. The operator cannot read the object, or its spec is invalid. An unreadable VM gets it too.</summary>
    public const string InvalidSpec = "InvalidSpec";

    /// <summary>Warning on a volume. The agent renews its Lease, but the operator cannot connect to it.</summary>
    public const string AgentUnreachable = "AgentUnreachable";

    /// <summary>Warning on a volume. An agent of the volume is older than the operator. Finish the upgrade.</summary>
    public const string AgentOutdated = "AgentOutdated";

    /// <summary>Warning on a volume. A deletion skipped an unreachable node. <c>kubectl colo orphans</c> lists such copies.</summary>
    public const string ReplicaLeftBehind = "ReplicaLeftBehind";

    /// <summary>Warning on a volume or a snapshot. The guest could not be frozen or thawed for a checkpoint or a snapshot.</summary>
    public const string QuiesceFailed = "QuiesceFailed";

    /// <summary>Warning on a volume. A verify found different blocks. Both versions are saved until a user chooses one.</summary>
    public const string CopiesDiffered = "CopiesDiffered";

    /// <summary>Warning on a volume. A verify has ended with an error.</summary>
    public const string VerifyFailed = "VerifyFailed";

    /// <summary>Normal on a volume. A node may now use the volume for its pods.</summary>
    public const string ConsumerGranted = "ConsumerGranted";

    /// <summary>Normal on a volume. A node no longer uses the volume.</summary>
    public const string ConsumerReleased = "ConsumerReleased";

    /// <summary>Warning on a volume. An unreachable node lost the volume to another node, or to a deletion.</summary>
    public const string ConsumerRevoked = "ConsumerRevoked";

    /// <summary>Warning on a volume. A node requests the volume, but it is in use or no pod on that node has its claim.</summary>
    public const string ConsumerWaits = "ConsumerWaits";

    /// <summary>Warning on a volume. The volume is to be deleted, but is still in use.</summary>
    public const string DeletionWaits = "DeletionWaits";

    /// <summary>Warning on a volume. Its nodes hold a snapshot that has no object. The message says how to use or delete it.</summary>
    public const string SnapshotOrphaned = "SnapshotOrphaned";

    /// <summary>Warning on a volume. A snapshot could not be copied to a node, or removed from it. That is retried.</summary>
    public const string SnapshotFailed = "SnapshotFailed";

    /// <summary>Normal on a snapshot. It was taken.</summary>
    public const string SnapshotTaken = "SnapshotTaken";

    /// <summary>Warning on a snapshot. It cannot be taken now. The message names the cause.</summary>
    public const string SnapshotWaits = "SnapshotWaits";

    /// <summary>Warning on a snapshot. No node that answers can read all of it, and it has no complete backup.</summary>
    public const string SnapshotUnavailable = "SnapshotUnavailable";

    /// <summary>Normal on a snapshot. Its volume has begun to return to it. The message names the snapshot of the former content.</summary>
    public const string Reverting = "Reverting";

    /// <summary>Warning on a snapshot. A revert was invalid, could not begin, or has expired.</summary>
    public const string RevertRefused = "RevertRefused";

    /// <summary>Normal or Warning on a claim. The volume is being created or filled. A Warning says what it waits for.</summary>
    public const string Provisioning = "Provisioning";

    /// <summary>Normal on a claim. The volume and its PersistentVolume exist.</summary>
    public const string ProvisioningSucceeded = "ProvisioningSucceeded";

    /// <summary>Warning on a claim. The volume cannot be created or filled. The message names the cause.</summary>
    public const string ProvisioningFailed = "ProvisioningFailed";

    /// <summary>Warning on a VolumeSnapshotContent. The snapshot cannot be taken, found or uploaded. This is retried.</summary>
    public const string SnapshotContentFailed = "SnapshotContentFailed";

    /// <summary>Normal on a PersistentVolume or VolumeSnapshotContent. It is kept for the pending copy that the message names.</summary>
    public const string KeptAsSource = "KeptAsSource";

    /// <summary>Warning on a claim. Its deletion waits for a VolumeSnapshot that is not taken. The message says what to do.</summary>
    public const string HeldBySnapshot = "HeldBySnapshot";

    /// <summary>Normal on a claim. The volume is growing to the requested size.</summary>
    public const string Resizing = "Resizing";

    /// <summary>Warning on a claim. The volume cannot grow, for example because a pool lacks room.</summary>
    public const string VolumeResizeFailed = "VolumeResizeFailed";

    /// <summary>Normal on a claim. The volume has grown. The node of its pod must still grow the device or filesystem.</summary>
    public const string FileSystemResizeRequired = "FileSystemResizeRequired";

    /// <summary>Warning on a PersistentVolume. Its volume could not be deleted yet.</summary>
    public const string VolumeFailedDelete = "VolumeFailedDelete";

    /// <summary>
    /// Warning on a PersistentVolume. The reclaim policy was set to Retain, because Kubernetes deletes a restored claim whose owner has a
    /// new UID.
    /// </summary>
    public const string RetainedAfterRestore = "RetainedAfterRestore";

    /// <summary>Warning on a volume. Its unbound claim was deleted, but it may have been used before a restore of etcd.</summary>
    public const string KeptAfterRestore = "KeptAfterRestore";

    /// <summary>
    /// Warning on a Node and its drain guard. A drain waits, because volumes still need this node. The message names them.
    /// On a VM and its pod, the drain waits for that VM's migration.
    /// </summary>
    public const string DrainWaits = "DrainWaits";

    /// <summary>
    /// Warning on a Node and its drain guard. The guard is not in place, so a drain would not wait for the node's volumes.
    /// Or the operator cannot annotate the Node, so <c>colo.dev/allow-drain</c> cannot begin or end.
    /// </summary>
    public const string DrainGuardFailed = "DrainGuardFailed";

    /// <summary>Warning on a snapshot. Its backup lacks data or is gone. It is uploaded again if a node has that data.</summary>
    public const string BackupDamaged = "BackupDamaged";

    /// <summary>Normal on a snapshot. Its damaged backup is complete again.</summary>
    public const string BackupRepaired = "BackupRepaired";

    /// <summary>Warning on a snapshot. Its deletion waits, because its backup cannot be deleted. The message says what to do.</summary>
    public const string BackupNotDeleted = "BackupNotDeleted";

    /// <summary>Warning on a pod. The operator deleted the pod of a lost node, so that it starts on another node.</summary>
    public const string DeletedFromLostNode = "DeletedFromLostNode";

    /// <summary>Warning on a Standby. A VM or claim has not passed its drill. The message says why.</summary>
    public const string DrillFailed = "DrillFailed";

    /// <summary>Warning on a pod. The pod's node is lost, but the operator does not delete the pod. The message says why.</summary>
    public const string KeptOnLostNode = "KeptOnLostNode";

    /// <summary>Warning on a pod. Its device or filesystem has failed for good. The claim gets this Event too.</summary>
    public const string MountDead = "MountDead";

    /// <summary>
    /// Warning on a pod. The operator deleted the pod, so that its successor gets a new mount. The claim gets this Event too.
    /// </summary>
    public const string DeletedForDeadMount = "DeletedForDeadMount";
}
