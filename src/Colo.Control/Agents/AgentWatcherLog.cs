using Microsoft.Extensions.Logging;

namespace Colo.Control;

/// <summary>Event ids 3100-3149.</summary>
internal static partial class AgentWatcherLog
{
    [LoggerMessage(3100, LogLevel.Warning, "agent of {Node} at {Address} lost: {Reason}")]
    public static partial void AgentLost(this ILogger log, string node, string address, string reason);

    [LoggerMessage(3101, LogLevel.Information, "polling the agent of {Node} at {Address}: it has no free stream")]
    public static partial void AgentIsPolled(this ILogger log, string node, string address);
}
