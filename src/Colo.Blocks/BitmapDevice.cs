namespace Colo.Blocks;

/// <summary>Shows the set grains of a bitmap as data, and the others as holes. So NBD's block status can carry it.</summary>
public sealed class BitmapDevice(DirtyBitmap bitmap) : ComputedDevice
{
    public override long LengthBytes => bitmap.LengthBytes;

    public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => new(BlockStatus.NotSupported);

    public override ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        BlockStatus status = this.CheckRead(range.Offset, range.Length);
        for (long at = range.Offset, count = 0; status == BlockStatus.Ok && at < range.End && count < maxExtents; count++)
        {
            extents.Add(FirstExtent(bitmap, BlockRange.FromTo(at, range.End)));
            at = extents[^1].Range.End;
        }

        return new(status);
    }

    /// <summary>The range may reach past the bitmap. It must not be empty.</summary>
    public static BlockExtent FirstExtent(DirtyBitmap bitmap, BlockRange range)
    {
        bool isFound = bitmap.TryFindSet(range.Offset, out BlockRange run, range.Length + bitmap.GrainBytes);
        return isFound && run.Offset <= range.Offset
            ? new(BlockRange.FromTo(range.Offset, Math.Min(run.End, range.End)), ExtentKind.Data)
            : new(
                BlockRange.FromTo(range.Offset, isFound ? Math.Min(run.Offset, range.End) : range.End), ExtentKind.Hole | ExtentKind.Zero);
    }
}
