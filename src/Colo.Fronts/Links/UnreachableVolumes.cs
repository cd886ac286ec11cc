using System.Collections.Concurrent;
using Colo.Contracts;

namespace Colo.Fronts;

/// <summary>The volumes whose primary has not answered the last attempt of a front. The control plane may then fail over.</summary>
public sealed class UnreachableVolumes(TimeProvider time)
{
    /// <summary>Longer than one attempt. After that, no front is waiting any more.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(30);

    private readonly ConcurrentDictionary<string, long> failedAt = new(StringComparer.Ordinal);

    public IReadOnlyList<string> All()
    {
        foreach (KeyValuePair<string, long> old in failedAt.Where(f => time.GetElapsedTime(f.Value) > Lifetime))
        {
            failedAt.TryRemove(old);
        }

        return [.. failedAt.Keys];
    }

    public void Add(string uid)
    {
        if (failedAt.Count < NodeStatus.MaxFronts || failedAt.ContainsKey(uid))
        {
            failedAt[uid] = time.GetTimestamp();
        }
    }

    public void Remove(string uid) => failedAt.TryRemove(uid, out _);
}
