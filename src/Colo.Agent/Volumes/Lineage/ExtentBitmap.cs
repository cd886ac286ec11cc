using System.Numerics;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The stored form of a large set of extents. A small set is stored as a list of 4 MiB extents, which is shorter to write. Both forms stay
/// valid if the volume grows and gets larger extents.
/// </summary>
/// <param name="Bits">Extent 0 is bit 0 of byte 0.</param>
internal sealed record ExtentBitmap(long ExtentBytes, byte[] Bits)
{
    public const int BitBytes = ActivityLog.MaxExtents / 8;

    /// <summary>A longer list would take more room than the bitmap.</summary>
    public const int MaxListed = 1024;

    /// <summary>Null if a list can hold the extents.</summary>
    public static ExtentBitmap? IfTooManyToList(IReadOnlyList<int> extents, long diskBytes)
    {
        if ((long)extents.Count * ListedPerExtent(diskBytes) <= MaxListed)
        {
            return null;
        }

        byte[] bits = new byte[BitBytes];
        foreach (int extent in extents)
        {
            bits[extent / 8] |= (byte)(1 << (extent % 8));
        }

        return new(ActivityLog.ExtentBytesOf(diskBytes), bits);
    }

    public static IEnumerable<int> ToListed(IEnumerable<int> extents, long diskBytes) => extents
        .SelectMany(extent => Enumerable.Range(extent * ListedPerExtent(diskBytes), ListedPerExtent(diskBytes)))
        .Where(listed => (long)listed * ActivityLog.MinExtentBytes < diskBytes);

    /// <summary>Null if an extent is outside the disk.</summary>
    public static IReadOnlyList<int>? FromListed(IReadOnlyList<int> listed, long diskBytes) =>
        Scale(listed, ActivityLog.MinExtentBytes, diskBytes);

    /// <summary>Null unless this is a valid bitmap of the disk, at its current size or a smaller one.</summary>
    public IReadOnlyList<int>? ExtentsOf(long diskBytes) =>
        Bits is { Length: BitBytes } && BitOperations.IsPow2(ExtentBytes) && ExtentBytes <= ActivityLog.ExtentBytesOf(diskBytes)
            ? Scale([.. Enumerable.Range(0, ActivityLog.MaxExtents).Where(IsSet)], ExtentBytes, diskBytes)
            : null;

    private bool IsSet(int extent) => (Bits[extent / 8] & (1 << (extent % 8))) != 0;

    private static int ListedPerExtent(long diskBytes) => (int)(ActivityLog.ExtentBytesOf(diskBytes) / ActivityLog.MinExtentBytes);

    private static List<int>? Scale(IReadOnlyList<int> stored, long storedBytes, long diskBytes) =>
        stored.All(extent => extent >= 0 && extent * storedBytes < diskBytes)
            ? [.. stored.Select(extent => (int)(extent * storedBytes / ActivityLog.ExtentBytesOf(diskBytes))).Distinct()]
            : null;
}
