using k8s.Models;

namespace Colo.Kubernetes;

/// <summary>
/// The objects of an informer or a list, within the shares of their tenants. It has one writer and any number of readers. Each read is
/// atomic.
/// </summary>
/// <param name="tenantOf">Returns <see cref="TenantShares.Nobody"/> for an object of no tenant.</param>
internal sealed class ResourceCache<T>(ResourceType<T> type, MemoryBudget budget, Func<Resource<T>, string> tenantOf)
{
    private const string NoRoom = "its namespace has too many objects of this kind, or too large ones: delete some";

    private readonly Lock guard = new();
    private readonly Dictionary<ObjectKey, Entry> objects = [];
    private readonly TenantShares shares = new(type.MaxTenantBytes, budget);
    private HashSet<ObjectKey> unlisted = [];
    private Resource<T>[]? snapshot = [];
    private bool hasRemovedSinceRefusal;

    public event Action<ResourceChange<T>>? Changed;

    public event Action<UnreadableObject>? Refused;

    public UnknownObjects Unknown { get; } = new();

    /// <summary>True if an object has found no room since the last list began.</summary>
    public bool IsCrowded { get; private set; }

    /// <summary>True if another list may make unknown objects known.</summary>
    public bool MayHaveRoomAgain => IsCrowded && hasRemovedSinceRefusal;

    public Resource<T>? Get(ObjectKey key) => EntryOf(key)?.Resource;

    public IReadOnlyList<Resource<T>> List()
    {
        lock (guard)
        {
            return snapshot ??= [.. objects.Values.Select(entry => entry.Resource)];
        }
    }

    /// <summary>Stores the object if it has room. If another object had its name, that one's deletion comes first.</summary>
    public void Apply(ParsedObject<T> parsed)
    {
        unlisted.Remove(parsed.Key);
        Entry? old = EntryOf(parsed.Key);
        if (old is not null && old.Resource.Uid != (parsed.Metadata.Uid ?? ""))
        {
            Put(parsed.Key, null);
            old = null;
        }

        if (parsed.Resource is not { } latest)
        {
            IsCrowded |= !Unknown.Add(parsed.Unreadable);
            Refused?.Invoke(parsed.Unreadable);
            return;
        }

        Entry entry = new(latest, tenantOf(latest), Math.Max(parsed.Bytes, type.MinObjectBytes), type.IsInUse(latest.Value));
        if (!TryMakeRoom(entry, old))
        {
            Refuse(entry);
            return;
        }

        if (old?.Resource.ResourceVersion != latest.ResourceVersion)
        {
            Put(latest.Key, entry);
        }

        Unknown.Remove(latest.Key);
    }

    public void Remove(ObjectKey key)
    {
        hasRemovedSinceRefusal |= IsCrowded;
        Unknown.Remove(key);
        Put(key, null);
    }

    /// <summary><see cref="EndList"/> removes each object that was not applied after this call.</summary>
    public void BeginList()
    {
        unlisted = [.. List().Select(cached => cached.Key), .. Unknown.Named.Select(unknown => unknown.Key)];
        (IsCrowded, hasRemovedSinceRefusal) = (false, false);
        Unknown.BeginList();
    }

    public void EndList()
    {
        foreach (ObjectKey key in unlisted)
        {
            Remove(key);
        }

        unlisted = [];
        Unknown.EndList();
    }

    /// <summary>Returns its memory to the budget. Only reads may follow.</summary>
    public void Close() => shares.Clear();

    /// <summary>An object in use yields only to a smaller tenant's object in use. A tenant's idle ones yield to its used ones.</summary>
    private bool TryMakeRoom(Entry entry, Entry? old)
    {
        long addedBytes = entry.Bytes - (old?.Tenant == entry.Tenant ? old.Bytes : 0);
        while (shares.WhoMustYield(entry.Tenant, addedBytes, isChange: old is not null, entry.IsInUse) is { } tenant)
        {
            bool isOwn = tenant == entry.Tenant;
            bool sparesUsed = isOwn || !entry.IsInUse;
            Entry? displaced = isOwn && !entry.IsInUse
                ? null
                : objects.Values.Where(other => other.Tenant == tenant && !ReferenceEquals(other, old) && !(sparesUsed && other.IsInUse))
                    .MaxBy(other => (!other.IsInUse, other.Bytes));
            if (displaced is null)
            {
                return false;
            }

            Refuse(displaced);
        }

        return true;
    }

    /// <summary>The former version goes too. Otherwise a reconciler would read the large version itself, and keep it.</summary>
    private void Refuse(Entry entry)
    {
        V1ObjectMeta metadata = entry.Resource.Metadata;
        V1ObjectMeta identity = new()
        {
            Name = metadata.Name,
            NamespaceProperty = metadata.NamespaceProperty,
            Uid = metadata.Uid,
            ResourceVersion = metadata.ResourceVersion,
        };
        UnreadableObject refused = new(identity, NoRoom) { Tenant = entry.Tenant };
        IsCrowded = true;
        Unknown.Add(refused);
        Put(refused.Key, null);
        Refused?.Invoke(refused);
    }

    private Entry? EntryOf(ObjectKey key)
    {
        lock (guard)
        {
            return objects.GetValueOrDefault(key);
        }
    }

    private void Put(ObjectKey key, Entry? entry)
    {
        Entry? old = EntryOf(key);
        if (old is null && entry is null)
        {
            return;
        }

        lock (guard)
        {
            snapshot = null;
            if (old is not null)
            {
                shares.Add(old.Tenant, -old.Bytes);
            }

            if (entry is null)
            {
                objects.Remove(key);
            }
            else
            {
                shares.Add(entry.Tenant, entry.Bytes);
                objects[key] = entry;
            }
        }

        Changed?.Invoke(new(old?.Resource, entry?.Resource));
    }

    private sealed record Entry(Resource<T> Resource, string Tenant, long Bytes, bool IsInUse);
}
