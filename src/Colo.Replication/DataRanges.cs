using Colo.Blocks;

namespace Colo.Replication;

public static class DataRanges
{
    /// <summary>An NBD server without extended headers answers for less than 4 GiB at a time.</summary>
    private const long QueryBytes = 1L << 30;
    private const int ExtentsPerQuery = 1024;

    /// <summary>The parts of the range that may hold other bytes than zeroes.</summary>
    /// <exception cref="IOException">The device cannot list them.</exception>
    public static async IAsyncEnumerable<BlockRange> DataRangesAsync(this IBlockDevice device, BlockRange range)
    {
        List<BlockExtent> extents = [];
        for (long at = range.Offset; at < range.End; at = extents[^1].Range.End)
        {
            extents.Clear();
            BlockStatus status = await device.GetExtentsAsync(new(at, Math.Min(QueryBytes, range.End - at)), extents, ExtentsPerQuery);
            if (status != BlockStatus.Ok || extents.Count == 0)
            {
                throw new BlockIoException(status == BlockStatus.Ok ? BlockStatus.IoError : status, "a query of the extents", range);
            }

            foreach (BlockExtent extent in extents.Where(extent => (extent.Kind & ExtentKind.Zero) == 0))
            {
                yield return extent.Range;
            }
        }
    }
}
