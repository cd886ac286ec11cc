using Colo.Replication;

namespace Colo.Agent;

/// <summary>
/// Log messages of the agent. Event IDs are stable: 10xx process, 11xx pools, 12xx calls, 13xx and 14xx replicas (most are in ReplicaLog),
/// 15xx Kubernetes, 17xx volumes of pods (in DeviceLog).
/// </summary>
internal static partial class AgentLog
{
    [LoggerMessage(1000, LogLevel.Information, "agent of node {Node} is ready: {Volumes} volumes adopted, replication on {Replication}")]
    public static partial void Ready(this ILogger log, string node, int volumes, string replication);

    [LoggerMessage(1001, LogLevel.Information, "agent of node {Node} is shutting down: {Volumes} volumes to close")]
    public static partial void ShuttingDown(this ILogger log, string node, int volumes);

    [LoggerMessage(1002, LogLevel.Information, "agent of node {Node} closed every volume cleanly")]
    public static partial void ShutDown(this ILogger log, string node);

    [LoggerMessage(
        1003,
        LogLevel.Error,
        "volume {Uid} exists in pool {Pool} and in pool {Other}, which became readable later. The second copy is not used")]
    public static partial void FoundTwice(this ILogger log, string uid, string pool, string other);

    [LoggerMessage(
        1006,
        LogLevel.Warning,
        "{Where}: the certificate of {Peer} is rejected: {Reason} ({Unlogged} similar messages were not logged)")]
    public static partial void PeerRejected(this ILogger log, string where, string peer, string reason, long unlogged);

    [LoggerMessage(
        1007,
        LogLevel.Warning,
        "{Listener}: too many connections, closed one from {Peer} ({Unlogged} similar messages were not logged)")]
    public static partial void ListenerFull(this ILogger log, string listener, string peer, long unlogged);

    [LoggerMessage(1100, LogLevel.Error, "pool {Pool} at {Directory} is not healthy: {Reason}")]
    public static partial void PoolFailed(this ILogger log, string pool, string directory, string reason);

    [LoggerMessage(1101, LogLevel.Information, "pool {Pool} at {Directory} is healthy again")]
    public static partial void PoolRecovered(this ILogger log, string pool, string directory);

    [LoggerMessage(1110, LogLevel.Information, "the pool at {Directory} is on another disk now, or was created again")]
    public static partial void PoolHasNewDisk(this ILogger log, string directory);

    [LoggerMessage(1111, LogLevel.Warning, "the agent exits to be restarted: {Reason}")]
    public static partial void RestartsForPool(this ILogger log, string reason);

    [LoggerMessage(1112, LogLevel.Warning, "a missing disk at {Directory} may go unnoticed when the agent starts: {Reason}")]
    public static partial void PoolMemoryFailed(this ILogger log, string directory, string reason);

    [LoggerMessage(1113, LogLevel.Warning, "the mounts of the pool at {Directory} are not checked: {Reason}")]
    public static partial void PoolMountsUnknown(this ILogger log, string directory, string reason);

    [LoggerMessage(1200, LogLevel.Warning, "{Method} refused ({Kind}): {Reason}")]
    public static partial void CallRefused(this ILogger log, string method, VolumeFaultKind kind, string reason);

    [LoggerMessage(1201, LogLevel.Error, "{Method} failed")]
    public static partial void CallFailed(this ILogger log, Exception cause, string method);

    [LoggerMessage(
        1306,
        LogLevel.Warning,
        "volume {Volume}: a user accepted the disk with {File}. Its history is now unknown")]
    public static partial void DiskAccepted(this ILogger log, string volume, string file);

    [LoggerMessage(1311, LogLevel.Warning, "volume {Volume}: {File} is ignored and removed, because {Reason}")]
    public static partial void ConsentIgnored(this ILogger log, string volume, string file, string reason);

    [LoggerMessage(
        1402,
        LogLevel.Warning,
        "replication connection for {Export} refused: {Reason} ({Unlogged} similar messages were not logged)")]
    public static partial void ReplicationRefused(this ILogger log, string export, string reason, long unlogged);

    [LoggerMessage(1414, LogLevel.Information, "deleted the set-aside replica {Directory}")]
    public static partial void SetAsideDeleted(this ILogger log, string directory);

    [LoggerMessage(1480, LogLevel.Information, "volume {Volume}: the source is copied")]
    public static partial void Filled(this ILogger log, string volume);

    [LoggerMessage(1481, LogLevel.Warning, "volume {Volume}: the fill is interrupted and will be retried. {Reason}")]
    public static partial void FillInterrupted(this ILogger log, string volume, string reason);

    [LoggerMessage(1474, LogLevel.Warning, "{Path}: {Reason}. If the agent restarts on a failed pool, guests may not find their socket")]
    public static partial void SocketNoteFailed(this ILogger log, string path, string reason);

    [LoggerMessage(1475, LogLevel.Error, "{Subject}: a periodic update had an internal error, and will be repeated")]
    public static partial void PeriodicWorkCrashed(this ILogger log, string subject, Exception error);

    [LoggerMessage(1418, LogLevel.Error, "volume {Volume}: the check of the replica's files did not run")]
    public static partial void SelfCheckSkipped(this ILogger log, string volume, Exception error);

    [LoggerMessage(1500, LogLevel.Information, "lease {Namespace}/{Lease} is held and renewed")]
    public static partial void LeaseHeld(this ILogger log, string @namespace, string lease);

    [LoggerMessage(1501, LogLevel.Warning, "cannot renew lease {Namespace}/{Lease}. Guests are still served: {Reason}")]
    public static partial void LeaseNotRenewed(this ILogger log, string @namespace, string lease, string reason);

    [LoggerMessage(
        1502,
        LogLevel.Error,
        "another agent with the node name {Node} runs at {Address} and renews the lease {Namespace}/{Lease}. Node names must be unique")]
    public static partial void LeaseOfAnother(this ILogger log, string node, string address, string @namespace, string lease);

    [LoggerMessage(
        1510, LogLevel.Warning, "the lease is older than its last renewal, so etcd was restored. The operator now checks the records")]
    public static partial void LeaseRestored(this ILogger log);

    [LoggerMessage(1511, LogLevel.Warning, "{Path}: {Reason}. After a restart, this agent may not notice a restore of etcd")]
    public static partial void RenewalNotStored(this ILogger log, string path, string reason);

    [LoggerMessage(1503, LogLevel.Information, "the certificate for {Name} was issued (requested because {Reason})")]
    public static partial void CertificateIssued(this ILogger log, string name, string reason);

    [LoggerMessage(1504, LogLevel.Warning, "no certificate for {Name} yet, will retry (requested because {Reason}): {Message}")]
    public static partial void CertificateNotIssued(this ILogger log, string name, string reason, string message);
}
