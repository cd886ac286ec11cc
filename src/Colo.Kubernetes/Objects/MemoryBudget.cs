namespace Colo.Kubernetes;

/// <summary>The memory for the objects of all tenants together. Thread-safe.</summary>
public sealed class MemoryBudget(long maxBytes)
{
    private long usedBytes;

    /// <summary>The limit of this process's heap. In a container, it is three quarters of the memory limit.</summary>
    public static long HeapBytes { get; } = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;

    /// <summary>For the kinds without a budget of their own.</summary>
    internal static MemoryBudget OfCaches { get; } = new(HeapBytes / 3);

    /// <summary>For the lists that are being read.</summary>
    internal static MemoryBudget OfLists { get; } = new(HeapBytes / 8);

    internal long MaxBytes => maxBytes;

    internal long UsedBytes => Interlocked.Read(ref usedBytes);

    internal void Add(long bytes) => Interlocked.Add(ref usedBytes, bytes);
}
