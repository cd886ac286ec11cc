namespace Colo.Control;

public sealed record AgentWatcherOptions
{
    public AgentTls? Tls { get; init; }

    /// <summary>Timeout of an idle stream. Only a volume with a fast failover notices a hung agent sooner.</summary>
    public TimeSpan IdleTimeout { get; init; } = TimeSpan.FromSeconds(2.5);

    public TimeSpan PollInterval { get; init; } = TimeSpan.FromSeconds(1);

    public TimeSpan ReplyTimeout { get; init; } = TimeSpan.FromSeconds(1);

    public TimeSpan FirstReconnect { get; init; } = TimeSpan.FromMilliseconds(100);

    public TimeSpan LongestReconnect { get; init; } = TimeSpan.FromSeconds(2);
}

/// <param name="Uid">The volume. Null if the node's reachability, address or pools changed.</param>
public readonly record struct AgentChange(string Node, string? Uid);
