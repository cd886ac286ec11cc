using System.Collections.Concurrent;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>Polls a fixed set of agents, for `coloctl local`. Does not own the connections.</summary>
public sealed class PolledAgents(IReadOnlyDictionary<string, AgentConnection> agents, TimeProvider time) : IAgents
{
    /// <summary>A slower agent counts as unreachable. Even a busy machine answers much sooner.</summary>
    private static readonly TimeSpan ReplyTimeout = TimeSpan.FromMilliseconds(1000);

    private readonly ConcurrentDictionary<string, DateTimeOffset> lastSeen = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, long> silentSince = new(StringComparer.Ordinal);

    public bool AnnouncesChanges => false;

    public IReadOnlyCollection<string> NodesOf(string uid) => [.. agents.Keys];

    public async Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        await Task.WhenAll(nodes.Select(node => LookAsync(uid, node, token)));

    public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        LookAsync(uid, nodes, token);

    public Contracts.Agent.AgentClient Client(string node) => agents.TryGetValue(node, out AgentConnection? agent)
        ? agent.Client
        : throw new RpcException(new Status(StatusCode.Unavailable, $"there is no agent of {node}"));

    private async Task<ObservedAgent> LookAsync(string uid, string node, CancellationToken token)
    {
        long start = time.GetTimestamp();
        StatusReply? reply = agents.TryGetValue(node, out AgentConnection? agent)
            ? (await AgentPoll.RunAsync(agent.Client, uid, ReplyTimeout, token)).Reply
            : null;
        if (reply is not null)
        {
            silentSince.TryRemove(node, out _);
            lastSeen[node] = time.GetUtcNow();
            return new(node, TimeSpan.Zero, lastSeen[node], reply.Node, reply.Volumes.FirstOrDefault(v => v.Uid == uid));
        }

        // A pause of this process can make a poll fail. So silence starts with the first failed poll, and a later one must confirm it.
        // If a poll took much longer than its timeout, this process was paused. Its result does not count that time.
        long end = time.GetTimestamp();
        bool wasPaused = time.GetElapsedTime(start, end) >= 2 * ReplyTimeout;
        long since = silentSince.GetOrAdd(node, wasPaused ? end : start);
        TimeSpan silent = TimeSpan.FromTicks(1) + (since < start ? time.GetElapsedTime(since, wasPaused ? start : end) : TimeSpan.Zero);
        return new(node, silent, lastSeen.TryGetValue(node, out DateTimeOffset seen) ? seen : null, null, null);
    }
}
