namespace Colo.Kubernetes;

/// <summary>
/// The objects that exist, but whose current version a cache or list lacks. They are unreadable, or their tenant's share of the memory is
/// full. Check here before you conclude that an object does not exist. Thread-safe.
/// </summary>
public sealed class UnknownObjects
{
    /// <summary>Beyond this number, every missing object of that namespace counts as unknown.</summary>
    internal const int MaxNamedInNamespace = 500;

    private readonly Lock guard = new();
    private readonly Dictionary<string, Dictionary<string, UnreadableObject>> named = new(StringComparer.Ordinal);

    /// <summary>The namespaces with further unknown objects. False until the current list has met one of those.</summary>
    private readonly Dictionary<string, bool> overflowed = new(StringComparer.Ordinal);

    /// <summary>At most 500 of each namespace.</summary>
    public IReadOnlyList<UnreadableObject> Named
    {
        get
        {
            lock (guard)
            {
                return [.. named.Values.SelectMany(objects => objects.Values)];
            }
        }
    }

    public bool MayInclude(ObjectKey key)
    {
        lock (guard)
        {
            return overflowed.ContainsKey(key.Namespace) || named.GetValueOrDefault(key.Namespace)?.ContainsKey(key.Name) == true;
        }
    }

    /// <param name="tenant">Leaves out the objects that are known to belong to another tenant.</param>
    public bool AnyIn(string inNamespace, string? tenant = null)
    {
        lock (guard)
        {
            return overflowed.ContainsKey(inNamespace)
                || NamedIn(inNamespace).Any(one => tenant is null || (one.Tenant ?? tenant) == tenant);
        }
    }

    public bool LacksRoom(string inNamespace, string tenant)
    {
        lock (guard)
        {
            return NamedIn(inNamespace).Any(one => one.Tenant == tenant);
        }
    }

    /// <summary>Returns false if the object is not remembered by its name.</summary>
    internal bool Add(UnreadableObject unknown)
    {
        (string space, string name) = unknown.Key;
        lock (guard)
        {
            named.TryAdd(space, new(StringComparer.Ordinal));
            if (named[space].Count >= MaxNamedInNamespace && !named[space].ContainsKey(name))
            {
                overflowed[space] = true;
                return false;
            }

            named[space][name] = unknown;
            return true;
        }
    }

    internal void Remove(ObjectKey key)
    {
        lock (guard)
        {
            if (named.GetValueOrDefault(key.Namespace) is { } objects && objects.Remove(key.Name) && objects.Count == 0)
            {
                named.Remove(key.Namespace);
            }
        }
    }

    internal void BeginList()
    {
        lock (guard)
        {
            overflowed.Keys.ToList().ForEach(space => overflowed[space] = false);
        }
    }

    internal void EndList()
    {
        lock (guard)
        {
            overflowed.Where(space => !space.Value).ToList().ForEach(space => overflowed.Remove(space.Key));
        }
    }

    private IEnumerable<UnreadableObject> NamedIn(string inNamespace) =>
        named.GetValueOrDefault(inNamespace)?.Values ?? Enumerable.Empty<UnreadableObject>();
}
