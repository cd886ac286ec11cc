using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The state and latencies of a primary's successive connections to its secondary. Thread-safe. Owns no connection.</summary>
internal sealed class ConnectionStatus
{
    private readonly Lock guard = new();
    private readonly long[] former = new long[LatencyBuckets.Count];
    private ISecondaryConnection? current;
    private string failure = "";
    private TimeSpan? silenceLimit;

    public bool IsUp
    {
        get
        {
            lock (guard)
            {
                return current is { Lost.IsCompleted: false };
            }
        }
    }

    public string Failure
    {
        get
        {
            lock (guard)
            {
                return failure.Length > 0 ? failure
                    : current is { Lost: { IsCompletedSuccessfully: true } lost } ? lost.Result
                    : "";
            }
        }
    }

    public IReadOnlyList<long> Latencies
    {
        get
        {
            lock (guard)
            {
                long[] all = [.. former];
                Add(all, current);
                return all;
            }
        }
    }

    public void Attached(ISecondaryConnection link)
    {
        lock (guard)
        {
            Add(former, current);
            (current, failure) = (link, "");
            link.LimitSilence(silenceLimit);
        }
    }

    /// <inheritdoc cref="ISecondaryConnection.LimitSilence"/>
    public void LimitSilence(TimeSpan? limit)
    {
        lock (guard)
        {
            silenceLimit = limit;
            current?.LimitSilence(limit);
        }
    }

    public void Failed(string reason)
    {
        lock (guard)
        {
            failure = reason;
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
}
