namespace Colo.Kubernetes;

/// <summary>
/// Decides whether one cache or list has room for an object. Each tenant has a share of its own, within a budget for all.
/// The tenant <see cref="Nobody"/> stands for objects that only administrators and our own programs write. Not thread-safe.
/// </summary>
internal sealed class TenantShares(long shareBytes, MemoryBudget budget)
{
    public const string Nobody = "";

    /// <summary>A tenant may use this much even if many others have exhausted the budget.</summary>
    private const long GuaranteedBytes = 1 << 20;

    /// <summary>A full share admits no new object, but the status of an admitted one must still be able to grow.</summary>
    private const double RoomForChanges = 1.25;

    /// <summary>The same for a full budget. The status of an object grows during its failover.</summary>
    private const double BudgetForChanges = 1.1;

    private readonly Dictionary<string, long> used = new(StringComparer.Ordinal);

    /// <summary>Returns the tenant that must give up memory first, or null if there is room.</summary>
    /// <param name="addedBytes">For a change, the difference from the former version.</param>
    /// <param name="isInUse">Such an object had room before, perhaps in a former process.</param>
    public string? WhoMustYield(string tenant, long addedBytes, bool isChange, bool isInUse)
    {
        long wanted = used.GetValueOrDefault(tenant) + addedBytes;
        long limit = tenant == Nobody ? MemoryBudget.HeapBytes / 2 : shareBytes;
        if (addedBytes > 0 && wanted > (isChange || isInUse ? RoomForChanges : 1) * limit)
        {
            return tenant;
        }

        // A full budget costs the largest tenant its room, so no tenant displaces a smaller one.
        bool fits = budget.UsedBytes + addedBytes <= (isChange ? BudgetForChanges : 1) * budget.MaxBytes;
        return fits || addedBytes <= 0 || tenant == Nobody || wanted <= GuaranteedBytes
            ? null
            : used.Where(share => share.Key != Nobody).Append(new(tenant, wanted)).MaxBy(share => (share.Value, share.Key == tenant)).Key;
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
