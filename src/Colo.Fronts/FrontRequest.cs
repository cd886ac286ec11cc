using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Fronts;

/// <summary>The arguments of a call to an <see cref="IBlockDevice"/>, so that it can be repeated on another device.</summary>
public readonly record struct FrontRequest(NbdOperation Operation, BlockRange Range = default, RequestFlags Flags = RequestFlags.None)
{
    public ReadOnlyMemory<byte> Source { get; init; }

    public Memory<byte> Destination { get; init; }

    public IList<BlockExtent>? Extents { get; init; }

    public int MaxExtents { get; init; }

    public bool IsChange => Operation is NbdOperation.Write or NbdOperation.WriteZeroes or NbdOperation.Trim;

    /// <summary>True for a change that only a later flush makes durable.</summary>
    public bool NeedsFlush => IsChange && (Flags & RequestFlags.ForceUnitAccess) == 0;

    public ValueTask<BlockStatus> SendTo(IBlockDevice device) => Operation switch
    {
        NbdOperation.Read => device.ReadAsync(Range.Offset, Destination),
        NbdOperation.Write => device.WriteAsync(Range.Offset, Source, Flags),
        NbdOperation.WriteZeroes => device.WriteZeroesAsync(Range, Flags),
        NbdOperation.Trim => device.DiscardAsync(Range, Flags),
        NbdOperation.BlockStatus => device.GetExtentsAsync(Range, Extents!, MaxExtents),
        _ => device.FlushAsync(),
    };
}

/// <summary>A disk that handles every call as a <see cref="FrontRequest"/>.</summary>
public abstract class RequestDevice : IBlockDevice
{
    public abstract long LengthBytes { get; }

    public abstract DeviceCapabilities Capabilities { get; }

    public virtual ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        Execute(new(NbdOperation.Read, new(offsetBytes, destination.Length)) { Destination = destination });

    public virtual ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.Write, new(offsetBytes, source.Length), flags) { Source = source });

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.WriteZeroes, range, flags));

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.Trim, range, flags));

    public ValueTask<BlockStatus> FlushAsync() => Execute(new(NbdOperation.Flush));

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        Execute(new(NbdOperation.BlockStatus, range) { Extents = extents, MaxExtents = maxExtents });

    public virtual ValueTask DisposeAsync() => ValueTask.CompletedTask;

    protected abstract ValueTask<BlockStatus> Execute(in FrontRequest request);
}
