using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>The arguments of a call to an <see cref="IBlockDevice"/>, so that it can be repeated on another device.</summary>
internal readonly record struct FrontRequest(NbdOperation Operation, BlockRange Range = default, RequestFlags Flags = RequestFlags.None)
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
