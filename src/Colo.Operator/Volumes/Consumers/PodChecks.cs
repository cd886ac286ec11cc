using Colo.Control;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes.Consumers;

/// <summary>The pod checks of one volume. They run in the background, so that no reconcile waits for them. Thread-safe.</summary>
internal sealed class PodChecks
{
    private static readonly TimeSpan RefreshAfter = TimeSpan.FromSeconds(2);

    /// <summary>An older result is not used. This leaves time for a refresh on a slow API server.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(10);

    private readonly Lock guard = new();
    private readonly Dictionary<string, (PodCheck Result, long At)> results = new(StringComparer.Ordinal);
    private readonly HashSet<string> running = new(StringComparer.Ordinal);

    public IReadOnlyDictionary<string, PodCheck> Results(TimeProvider time)
    {
        lock (guard)
        {
            results.RemoveWhere(r => time.GetElapsedTime(r.Value.At) > Lifetime);
            return results.ToDictionary(r => r.Key, r => r.Value.Result, StringComparer.Ordinal);
        }
    }

    /// <returns>False: a check of this node is running, or has just ended.</returns>
    public bool TryBegin(string node, TimeProvider time)
    {
        lock (guard)
        {
            return !(results.TryGetValue(node, out (PodCheck _, long At) last) && time.GetElapsedTime(last.At) < RefreshAfter)
                && running.Add(node);
        }
    }

    public void End(string node, PodCheck result, TimeProvider time)
    {
        lock (guard)
        {
            running.Remove(node);
            results[node] = (result, time.GetTimestamp());
        }
    }
}
