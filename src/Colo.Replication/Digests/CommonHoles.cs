using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Finds the ranges that read as zeroes on both disks, for one pass in disk order. One call at a time.</summary>
/// <remarks>
/// It needs no range lock while the secondary is attached. A byte that the guest does not write stays zero on both disks. A byte that it
/// writes goes to both disks, like a write after a copy. A hole is durable only after a flush.
/// </remarks>
internal sealed class CommonHoles(long lengthBytes, long minBytes, CommonHoles.Query primary, CommonHoles.Query secondary)
{
    /// <summary>A disk reports data everywhere while it cannot find its holes, as during a failover's commit.</summary>
    private const long QueryAgainBytes = 64 << 20;

    /// <summary>The end of the data or the short hole that was found last.</summary>
    private long nextCandidate;

    /// <summary>Appends the first extent of the range.</summary>
    public delegate ValueTask<BlockStatus> Query(BlockRange range, List<BlockExtent> extents);

    /// <summary>Returns 0 if the hole is shorter than the minimum, or if either disk has data there or fails.</summary>
    public async ValueTask<long> LengthAtAsync(long offsetBytes) => offsetBytes < nextCandidate
        ? 0
        : await HoleBytesAsync(secondary, offsetBytes, await HoleBytesAsync(primary, offsetBytes, lengthBytes - offsetBytes));

    private async ValueTask<long> HoleBytesAsync(Query disk, long offsetBytes, long maxBytes)
    {
        List<BlockExtent> extents = [];
        if (maxBytes < minBytes || await disk(new(offsetBytes, maxBytes), extents) != BlockStatus.Ok || extents is not [var first, ..])
        {
            return 0;
        }

        if ((first.Kind & ExtentKind.Zero) != 0 && first.Range.Length >= minBytes)
        {
            return Math.Min(first.Range.Length, maxBytes);
        }

        nextCandidate = Math.Min(first.Range.End, offsetBytes + QueryAgainBytes);
        return 0;
    }
}
