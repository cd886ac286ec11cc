using Colo.Contracts;

namespace Colo.Control;

/// <summary>One agent's latest report about one volume.</summary>
/// <param name="SilentFor">
/// Monotonic time since the last heartbeat. Zero: reachable. For a node without any heartbeat it counts from the first lookup, so that a
/// new control plane does not declare nodes dead.
/// </param>
/// <param name="LastSeen">For display only.</param>
/// <param name="Status">The last reported node status, or null.</param>
/// <param name="Volume">Null if the agent is unreachable or has no open replica of this volume.</param>
public sealed record ObservedAgent(string Node, TimeSpan SilentFor, DateTimeOffset? LastSeen, NodeStatus? Status, VolumeStatus? Volume)
{
    public bool Answers => SilentFor == TimeSpan.Zero;

    public bool WasStopping { get; init; }

    /// <summary>host:port or unix:/path. Null if it is unknown.</summary>
    public string? Address { get; init; }

    /// <summary>Time since the agent became reachable. Null if that is unknown.</summary>
    public TimeSpan? AnswersFor { get; init; }

    /// <summary>Null if the agent is unreachable, or neither uses nor requests this volume.</summary>
    public FrontStatus? Front { get; init; }
}

/// <summary>The reconciler's access to the agents. Thread-safe.</summary>
public interface IAgents
{
    /// <summary>True if agents push their changes, so that reconciles need not poll.</summary>
    bool AnnouncesChanges { get; }

    /// <summary>The nodes to observe for this volume, in addition to those that its record names.</summary>
    IReadOnlyCollection<string> NodesOf(string uid);

    /// <summary>True if <see cref="NodesOf"/> comes from the agents' own reports, which are not trusted.</summary>
    bool NodesAreClaims => false;

    /// <summary>The nodes whose last report has a front of this volume.</summary>
    IReadOnlyCollection<string> NodesWithFrontOf(string uid) => [];

    /// <summary>The node's last report about this UID, even if it is unreachable now. Null if there is none, or no cache.</summary>
    VolumeStatus? LastReport(string node, string uid) => null;

    /// <summary>Returns cached reports, or polls if there is no cache. Does not throw for unreachable nodes.</summary>
    Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token);

    /// <summary>Polls the reachable agents now, so that no action is based on an old report.</summary>
    Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token);

    /// <summary>The client for mutating calls.</summary>
    /// <exception cref="Grpc.Core.RpcException">The agent's address is unknown (Unavailable).</exception>
    Contracts.Agent.AgentClient Client(string node);
}
