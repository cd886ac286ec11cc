using System.Collections.Concurrent;
using Colo.Contracts;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Colo.Control;

/// <summary>
/// Keeps one stream per node and notifies about changes. The caller discovers the nodes (<see cref="Set"/>, <see cref="Remove"/>). A
/// renewed Lease also counts as a heartbeat (<see cref="HeardFrom"/>), so an unreachable node is not necessarily dead.
/// </summary>
public sealed class AgentWatcher : IAgents, IAsyncDisposable
{
    private readonly AgentWatcherOptions options;
    private readonly TimeProvider time;
    private readonly ILogger log;
    private readonly ConcurrentDictionary<string, AgentStream> streams = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, AgentState> states = new(StringComparer.Ordinal);
    private readonly ReportBytes reported;
    private readonly Lock guard = new();
    private readonly List<Task> ending = [];

    public AgentWatcher(AgentWatcherOptions options, TimeProvider time, ILogger log)
    {
        (this.options, this.time, this.log) = (options, time, log);
        reported = new ReportBytes(() => states.Count);
    }

    /// <summary>Raised on a stream's thread. Handlers must not block.</summary>
    public event Action<AgentChange>? Changed;

    public bool AnnouncesChanges => true;

    public IReadOnlyCollection<string> Nodes => [.. streams.Keys];

    /// <summary>Adds a node or changes its address: <c>host:port</c> or <c>unix:/path</c>. Idempotent.</summary>
    public void Set(string node, string address)
    {
        if (!AgentConnection.IsValidAddress(address, needsTls: options.Tls is not null))
        {
            Disconnect(node, "its address is not host:port");
            return;
        }

        lock (guard)
        {
            if (streams.TryGetValue(node, out AgentStream? present) && present.Connection.Address == address)
            {
                return;
            }

            End(node);
            streams[node] = new AgentStream(node, address, options, time, log, Announce, StateOf(node));
        }
    }

    /// <summary>Closes the connection. The time since the last heartbeat keeps counting.</summary>
    public void Remove(string node) => Disconnect(node, "its address is unknown");

    /// <param name="delay">The age of the heartbeat when it arrived.</param>
    public void HeardFrom(string node, TimeSpan delay = default) => StateOf(node).RecordIndirectHeartbeat(delay);

    /// <summary>Records whether the agent's Lease announces a shutdown. This is not a heartbeat.</summary>
    public void SetStopping(string node, bool isStopping) => StateOf(node).SetStopping(isStopping);

    public AgentNode Describe(string node) => StateOf(node).Describe();

    public bool NodesAreClaims => true;

    public IReadOnlyCollection<string> NodesOf(string uid) =>
        [.. states.Where(m => m.Value.ReportOf(uid) is not null).Select(m => m.Key)];

    public VolumeStatus? LastReport(string node, string uid) => states.GetValueOrDefault(node)?.ReportOf(uid);

    public IReadOnlyCollection<string> NodesWithFrontOf(string uid) => [.. states.Where(m => m.Value.HasFrontOf(uid)).Select(m => m.Key)];

    public Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        Task.FromResult<IReadOnlyList<ObservedAgent>>([.. nodes.Select(node => StateOf(node).Look(uid))]);

    public async Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        await Task.WhenAll(nodes.Select(node => PollAsync(uid, node, token)));

    public Contracts.Agent.AgentClient Client(string node) => streams.TryGetValue(node, out AgentStream? stream)
        ? stream.Connection.Client
        : throw new RpcException(new Status(StatusCode.Unavailable, $"the address of the agent of {node} is unknown"));

    public async ValueTask DisposeAsync()
    {
        Task[] ended;
        lock (guard)
        {
            foreach (string node in streams.Keys)
            {
                End(node);
            }

            ended = [.. ending];
        }

        await Task.WhenAll(ended);
    }

    private async Task<ObservedAgent> PollAsync(string uid, string node, CancellationToken token)
    {
        ObservedAgent known = StateOf(node).Look(uid);
        if (!known.Answers || !streams.TryGetValue(node, out AgentStream? stream) || await stream.PollThrottledAsync(uid, token) is null)
        {
            return StateOf(node).Look(uid);
        }

        // The poll failed before the stream did. Report the agent as unreachable since just now.
        return known with { SilentFor = TimeSpan.FromTicks(1), Volume = null, Front = null };
    }

    private void Disconnect(string node, string reason)
    {
        lock (guard)
        {
            End(node);
        }

        StateOf(node).MarkUnreachable(reason);
        Announce(new AgentChange(node, null));
    }

    private AgentState StateOf(string node) => states.GetOrAdd(node, n => new AgentState(n, time, reported, Announce));

    private void Announce(AgentChange change) => Changed?.Invoke(change);

    /// <summary>The caller must hold the lock.</summary>
    private void End(string node)
    {
        if (streams.TryRemove(node, out AgentStream? stream))
        {
            ending.RemoveAll(t => t.IsCompleted);
            ending.Add(CloseAsync(node, stream));
        }
    }

    /// <summary>A message that arrives while the stream closes must not leave the node marked as reachable.</summary>
    private async Task CloseAsync(string node, AgentStream stream)
    {
        await stream.DisposeAsync().AsTask().ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        lock (guard)
        {
            if (!streams.ContainsKey(node) && Describe(node).Answers)
            {
                StateOf(node).MarkUnreachable("its address is unknown");
                Announce(new AgentChange(node, null));
            }
        }
    }
}

/// <summary>
/// The last report of a node's agent. It may be outdated. Status is null if the agent never reported. Fault is null if the agent is
/// reachable or has not been contacted.
/// </summary>
public sealed record AgentNode(
    string Node, string? Address, bool Answers, TimeSpan SilentFor, string? Fault, NodeStatus? Status, IReadOnlyList<VolumeStatus> Volumes)
{
    /// <summary>The time since the agent last became reachable. Zero if it is unreachable.</summary>
    public TimeSpan AnswersFor { get; init; }

    /// <summary>The agent has announced its end, as in an upgrade.</summary>
    public bool IsStopping { get; init; }
}
