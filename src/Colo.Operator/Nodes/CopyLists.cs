using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Grpc.Core;

namespace Colo.Operator.Nodes;

/// <param name="Copies">Null if the agent did not answer.</param>
/// <param name="Incomplete">Why copies may be missing, or null.</param>
internal sealed record CopyList(IReadOnlyList<PoolCopy>? Copies, string? Incomplete = null);

/// <summary>Lists the copies of each node. A list is reused until the agent's replicas change, or for a minute.</summary>
internal sealed class CopyLists(AgentWatcher agents, TimeProvider time)
{
    /// <summary>Twice the highest --max-volumes. Agents are not trusted, so their lists are limited.</summary>
    private const int MaxCopies = 8192;
    private const int MaxLabelLength = 63;
    private const int MaxNameLength = 253;
    private static readonly TimeSpan MaxAge = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan ListTimeout = TimeSpan.FromSeconds(5);

    private readonly ConcurrentDictionary<string, (int? Report, long At, CopyList List)> lists = new(StringComparer.Ordinal);

    public IEnumerable<PoolCopy> OfAllNodes => lists.Values.SelectMany(known => known.List.Copies ?? []);

    /// <summary>The list stays in <see cref="OfAllNodes"/> until it is read again, because another deletion may need it.</summary>
    public void Expire(string node)
    {
        if (lists.TryGetValue(node, out (int? Report, long At, CopyList List) known))
        {
            lists.TryUpdate(node, known with { Report = null }, known);
        }
    }

    public void Forget(string node) => lists.TryRemove(node, out _);

    public async Task<CopyList> GetAsync(string node, CancellationToken token)
    {
        AgentNode agent = agents.Describe(node);
        if (!agent.Answers)
        {
            return new(null, "its agent is unreachable");
        }

        int report = agent.Volumes.Aggregate(HashCode.Combine(agent.Status?.Instance), (sum, v) => sum ^ HashCode.Combine(v.Uid, v.State));
        if (lists.TryGetValue(node, out (int? Report, long At, CopyList List) known)
            && known.Report == report && time.GetElapsedTime(known.At) < MaxAge)
        {
            return known.List;
        }

        CopyList list = await ReadAsync(agent, token);
        lists[node] = (report, time.GetTimestamp(), list);
        return list;
    }

    private async Task<CopyList> ReadAsync(AgentNode agent, CancellationToken token)
    {
        try
        {
            Inventory.InventoryClient inventory = agents.Client(agent.Node).Inventory;
            DateTime deadline = (time.GetUtcNow() + ListTimeout).UtcDateTime;
            List<PoolCopy> copies = [];
            string? incomplete = null;
            while (copies.Count < MaxCopies)
            {
                ListCopiesReply page = await inventory.ListCopiesAsync(
                    new() { AfterUid = copies.LastOrDefault()?.Uid ?? "" }, deadline: deadline, cancellationToken: token);
                copies.AddRange(page.Copies.Select(Bounded));
                incomplete ??= page.IsPartial ? "one of its pools cannot be read" : null;
                if (!page.HasMore || page.Copies.Count == 0)
                {
                    return new(copies, incomplete);
                }
            }

            return new(copies, "it has too many copies");
        }
        catch (Exception e) when (e is RpcException or ObjectDisposedException)
        {
            // A connection is disposed when the agent's address changes.
            token.ThrowIfCancellationRequested();
            return new(null, "its agent did not list its copies");
        }
    }

    private static PoolCopy Bounded(PoolCopy copy) => new()
    {
        Uid = Printable.Of(copy.Uid, MaxLabelLength),
        Namespace = Printable.Of(copy.Namespace, MaxLabelLength),
        Name = Printable.Of(copy.Name, MaxNameLength),
        Pool = Printable.Of(copy.Pool, MaxLabelLength),
        SizeBytes = Math.Max(0, copy.SizeBytes),
        State = Enum.IsDefined(copy.State) ? copy.State : CopyState.Faulted,
    };
}
