namespace Colo.Kubernetes;

/// <summary>
/// Decides whether one cache or list has room for an object. Each tenant has a share of its own, and no object displaces another.
/// The tenant <see cref="Nobody"/> stands for objects that only administrators and our own programs write. Not thread-safe.
/// </summary>
internal sealed class TenantShares(long shareBytes, MemoryBudget budget)
{
    public const string Nobody = "";

    /// <summary>A tenant may use this much even if many others have exhausted the budget.</summary>
    private const long GuaranteedBytes = 1 << 20;

    /// <summary>A full share admits no new object, but the status of an admitted one must still be able to grow.</summary>
    private const double RoomForChanges = 1.25;

    private readonly Dictionary<string, long> used = new(StringComparer.Ordinal);

    /// <param name="addedBytes">For a change, the difference from the former version.</param>
    public bool HasRoom(string tenant, long addedBytes, bool isChange)
    {
        long wanted = used.GetValueOrDefault(tenant) + addedBytes;
        double factor = isChange ? RoomForChanges : 1;
        return addedBytes <= 0 || (tenant == Nobody
            ? wanted <= factor * MemoryBudget.HeapBytes / 2
            : wanted <= factor * shareBytes && (wanted <= GuaranteedBytes || budget.UsedBytes + addedBytes <= factor * budget.MaxBytes));
    }

    public void Add(string tenant, long bytes)
    {
        budget.Add(tenant == Nobody ? 0 : bytes);
        if ((used[tenant] = used.GetValueOrDefault(tenant) + bytes) == 0)
        {
            used.Remove(tenant);
        }
    }

    public void Clear()
    {
        budget.Add(-used.Where(share => share.Key != Nobody).Sum(share => share.Value));
        used.Clear();
    }
}
