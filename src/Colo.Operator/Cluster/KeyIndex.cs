using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>Finds the objects of an informer that refer to another object, without a scan of all. Thread-safe.</summary>
internal sealed class KeyIndex<T>(Func<Resource<T>, IEnumerable<ObjectKey>> referencesOf)
{
    private readonly Lock guard = new();
    private readonly Dictionary<ObjectKey, Dictionary<ObjectKey, Resource<T>>> referrers = [];

    public IReadOnlyList<Resource<T>> ReferrersOf(ObjectKey target)
    {
        lock (guard)
        {
            return referrers.TryGetValue(target, out Dictionary<ObjectKey, Resource<T>>? found) ? [.. found.Values] : [];
        }
    }

    public void Apply(ResourceChange<T> change)
    {
        lock (guard)
        {
            foreach (ObjectKey target in change.Old is { } old ? referencesOf(old) : [])
            {
                if (referrers.GetValueOrDefault(target) is { } found && found.Remove(change.Key) && found.Count == 0)
                {
                    referrers.Remove(target);
                }
            }

            foreach (ObjectKey target in change.New is { } now ? referencesOf(now) : [])
            {
                referrers.TryAdd(target, []);
                referrers[target][change.Key] = change.New!;
            }
        }
    }
}
