namespace Colo.Blocks;

/// <summary>
/// One layer of a copy-on-write chain (a qcow2 image), without the layers below it. A grain that this layer does not hold reads as
/// zeroes, and <see cref="IBlockDevice.GetExtentsAsync"/> reports it as <see cref="ExtentKind.Hole"/>. A grain that it holds is Data, or
/// Zero without Hole.
/// </summary>
/// <remarks>A completed write survives SIGKILL, because the mapping is in the file and not only in this process.</remarks>
public interface IOverlayDevice : IBlockDevice
{
    /// <summary>The unit of allocation, a power of two. Writes of whole grains never read.</summary>
    int GrainBytes { get; }

    /// <summary>Bytes that this layer takes in its file, with its tables.</summary>
    long AllocatedBytes { get; }

    /// <summary>Drops every grain, so that the whole layer is a hole (QEMU's bdrv_make_empty). No other request may be in flight.</summary>
    ValueTask<BlockStatus> MakeEmptyAsync();
}
