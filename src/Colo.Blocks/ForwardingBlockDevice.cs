namespace Colo.Blocks;

public abstract class ForwardingBlockDevice(IBlockDevice inner) : IBlockDevice
{
    public virtual long LengthBytes => inner.LengthBytes;

    public DeviceCapabilities Capabilities => inner.Capabilities;

    public virtual ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        inner.ReadAsync(offsetBytes, destination);

    public virtual ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) => inner.WriteAsync(offsetBytes, source, flags);

    public virtual ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        inner.WriteZeroesAsync(range, flags);

    public virtual ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        inner.DiscardAsync(range, flags);

    public virtual ValueTask<BlockStatus> FlushAsync() => inner.FlushAsync();

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        inner.GetExtentsAsync(range, extents, maxExtents);

    public virtual ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return inner.DisposeAsync();
    }
}
