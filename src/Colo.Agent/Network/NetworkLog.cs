using Colo.Contracts;

namespace Colo.Agent.Network;

internal static partial class NetworkLog
{
    [LoggerMessage(1520, LogLevel.Information, "replication with {Peer} uses the interface {Interface}")]
    public static partial void LinkUsed(this ILogger log, string peer, string @interface);

    [LoggerMessage(1521, LogLevel.Warning, "replication with {Peer} uses the usual network. The link on {Interface} has failed: {State}")]
    public static partial void LinkFailed(this ILogger log, string peer, string @interface, LinkState state);

    [LoggerMessage(1522, LogLevel.Error, "{Node} replicates on the usual network, because {Reason}")]
    public static partial void NetworkFault(this ILogger log, string node, string reason);

    [LoggerMessage(1523, LogLevel.Debug, "a route of the replication network has failed: {Reason}")]
    public static partial void RouteFailed(this ILogger log, string reason);

    [LoggerMessage(1524, LogLevel.Warning, "the memory of a VM takes the usual network, because {Address} cannot be reached: {Reason}")]
    public static partial void RelayFailed(this ILogger log, string address, string reason);

    [LoggerMessage(1564, LogLevel.Warning, "the connections of a guest that has returned to this node may stall: {Reason}")]
    public static partial void TrackingUnchanged(this ILogger log, string reason);
}
