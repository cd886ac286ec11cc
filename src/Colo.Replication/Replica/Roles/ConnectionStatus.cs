using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The state and latencies of a primary's successive connections to each secondary. Thread-safe. Owns no connection.</summary>
internal sealed class ConnectionStatus
{
    private readonly Lock guard = new();
    private readonly long[] former = new long[LatencyBuckets.Count];
    private readonly Dictionary<string, Link> links = new(StringComparer.Ordinal);
    private TimeSpan? silenceLimit;

    public IReadOnlyList<long> Latencies
    {
        get
        {
            lock (guard)
            {
                long[] all = [.. former];
                foreach (Link link in links.Values)
                {
                    Add(all, link.Connection);
                }

                return all;
            }
        }
    }

    public Link To(string node)
    {
        lock (guard)
        {
            return links.GetValueOrDefault(node) ?? new(null);
        }
    }

    public void Attached(ISecondaryConnection connection)
    {
        lock (guard)
        {
            Add(former, To(connection.PeerNode).Connection);
            links[connection.PeerNode] = new(connection);
            connection.LimitSilence(silenceLimit);
        }
    }

    /// <inheritdoc cref="ISecondaryConnection.LimitSilence"/>
    public void LimitSilence(TimeSpan? limit)
    {
        lock (guard)
        {
            silenceLimit = limit;
            foreach (Link link in links.Values.Where(link => link.IsUp))
            {
                link.Connection!.LimitSilence(limit);
            }
        }
    }

    /// <param name="isRejected">The copy's content is unrelated or newer. That counts until it is attached.</param>
    public void Failed(string node, string reason, bool isRejected = false)
    {
        lock (guard)
        {
            links[node] = To(node) with { AttachFailure = reason, IsRejected = isRejected || To(node).IsRejected };
        }
    }

    private static void Add(long[] sum, ISecondaryConnection? of)
    {
        IReadOnlyList<long>? more = of?.Latencies;
        for (int i = 0; more is not null && i < sum.Length; i++)
        {
            sum[i] += more[i];
        }
    }

    internal sealed record Link(ISecondaryConnection? Connection, string? AttachFailure = null, bool IsRejected = false)
    {
        public bool IsUp => Connection is { Lost.IsCompleted: false };

        public string Failure => AttachFailure ?? (Connection is { Lost: { IsCompletedSuccessfully: true } lost } ? lost.Result : "");
    }
}
