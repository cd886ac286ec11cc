namespace Colo.Operator.Nodes;

internal static partial class NodeLog
{
    [LoggerMessage(2150, LogLevel.Warning, "deleted the orphan {Uid} on node {Node} at a user's request")]
    public static partial void OrphanDeleted(this ILogger log, string uid, string node);

    [LoggerMessage(2151, LogLevel.Warning, "cannot update the ColoNode {Node}, retrying: {Reason}")]
    public static partial void NodeNotPublished(this ILogger log, string node, string reason);

    [LoggerMessage(2152, LogLevel.Information, "volume {Volume}: removed the finalizer of the removed node {Node}")]
    public static partial void NodeFinalizerRemoved(this ILogger log, string volume, string node);

    [LoggerMessage(2153, LogLevel.Information, "deleted the Lease of the removed node {Node}")]
    public static partial void NodeLeaseDeleted(this ILogger log, string node);

    [LoggerMessage(2154, LogLevel.Warning, "cannot clean up after the removed node {Node}, retrying: {Reason}")]
    public static partial void NodeNotCleanedUp(this ILogger log, string node, string reason);

    [LoggerMessage(
        2159, LogLevel.Warning, "the Lease {Lease} reports a restore of etcd. A volume waits until both its copies confirm its record")]
    public static partial void RestoreReported(this ILogger log, string lease);
}
