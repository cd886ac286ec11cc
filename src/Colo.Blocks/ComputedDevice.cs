namespace Colo.Blocks;

/// <summary>A device whose content is computed at each read. It is read-only by default.</summary>
public abstract class ComputedDevice : IBlockDevice
{
    public abstract long LengthBytes { get; }

    public virtual DeviceCapabilities Capabilities { get; } = new(IsReadOnly: true, CanDiscard: false, CanZeroFast: false);

    public abstract ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination);

    public virtual ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    public virtual ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        extents.Add(new(range, ExtentKind.Data));
        return new(BlockStatus.Ok);
    }

    public ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return ValueTask.CompletedTask;
    }
}
