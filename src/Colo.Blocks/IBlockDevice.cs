namespace Colo.Blocks;

/// <summary>A disk of fixed size. All projects of the data plane implement or use this interface.</summary>
/// <remarks>
/// <para>Thread-safe. Requests usually complete synchronously and do not allocate. Continuations may run on the device's thread and must
/// not block it.</para>
/// <para>The caller must not touch a buffer until its request completes. A single request cannot be cancelled. Disposing the device fails
/// pending requests with <see cref="BlockStatus.Shutdown"/>.</para>
/// <para>Errors are returned, not thrown. A range past the end fails with <see cref="BlockStatus.NoSpace"/> for write and write-zeroes,
/// otherwise with <see cref="BlockStatus.InvalidArgument"/> (NBD proto.md).</para>
/// <para>A completed write is visible to every later read. It is durable after a later flush, or immediately with FUA. The order of
/// concurrent overlapping requests is undefined.</para>
/// </remarks>
public interface IBlockDevice : IAsyncDisposable
{
    long LengthBytes { get; }

    DeviceCapabilities Capabilities { get; }

    ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination);

    ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None);

    /// <summary>Makes the range read as zeroes. Cheap for any length if <see cref="DeviceCapabilities.CanZeroFast"/>.</summary>
    ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None);

    /// <summary>A hint that the content is no longer needed. Reads afterwards give the old bytes or zeroes.</summary>
    ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None);

    /// <summary>Makes all previously completed writes durable (fdatasync).</summary>
    ValueTask<BlockStatus> FlushAsync();

    /// <summary>
    /// Appends 1 to <paramref name="maxExtents"/> contiguous extents. They start at the start of <paramref name="range"/> and never
    /// exceed it, but may cover only a part of it.
    /// </summary>
    ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue);
}

/// <summary>The result of a block request. The values are Linux errno numbers, which NBD also uses (proto.md, "Error values").</summary>
public enum BlockStatus
{
    Ok = 0,

    /// <summary>EPERM: the device is read-only.</summary>
    NotPermitted = 1,

    IoError = 5,

    OutOfMemory = 12,

    /// <summary>EINVAL: the request itself is wrong (range, alignment, flags).</summary>
    InvalidArgument = 22,

    /// <summary>ENOSPC: the medium is full, or a write reaches past the end.</summary>
    NoSpace = 28,

    /// <summary>EOVERFLOW: a reply would not fit (NBD, DF flag).</summary>
    Overflow = 75,

    /// <summary>ENOTSUP: this device cannot do that, or not fast (<see cref="RequestFlags.FastOnly"/>).</summary>
    NotSupported = 95,

    /// <summary>ESHUTDOWN: the device no longer serves (closed, or fenced by a newer term).</summary>
    Shutdown = 108,
}

[Flags]
public enum RequestFlags
{
    None = 0,

    /// <summary>FUA: the request completes only when its data is durable.</summary>
    ForceUnitAccess = 1 << 0,

    /// <summary>Write zeroes: the range may become a hole (absence of NBD's NO_HOLE).</summary>
    MayUnmap = 1 << 1,

    /// <summary>Write zeroes: fail at once with <see cref="BlockStatus.NotSupported"/>, changing nothing, rather than write
    /// zero bytes one by one (NBD's FAST_ZERO, QEMU's BDRV_REQ_NO_FALLBACK).</summary>
    FastOnly = 1 << 2,

    /// <summary>Write, only to a disk with checksums: the data is ignored, and reads fail until the blocks are written again.</summary>
    MarksDamage = 1 << 3,

    /// <summary>Write: the guest has its answer already, so a damaged block must not reject it.</summary>
    IsAcknowledged = 1 << 4,
}

/// <summary>Constant while the device is open.</summary>
/// <param name="IsReadOnly">Writes fail with <see cref="BlockStatus.NotPermitted"/>.</param>
/// <param name="CanDiscard">Discard frees space. If false, it succeeds and does nothing.</param>
/// <param name="CanZeroFast">Write zeroes with <see cref="RequestFlags.FastOnly"/> can succeed.</param>
/// <param name="FlushCoversAll">A flush covers the completed writes of all clients (NBD's CAN_MULTI_CONN).</param>
/// <param name="MinimumBlockBytes">A power of two. Every offset and length must be a multiple.</param>
/// <param name="PreferredBlockBytes">A power of two. Smaller requests cost a read-modify-write.</param>
public sealed record DeviceCapabilities(
    bool IsReadOnly = false,
    bool CanDiscard = true,
    bool CanZeroFast = true,
    bool FlushCoversAll = true,
    int MinimumBlockBytes = 1,
    int PreferredBlockBytes = 4096);

/// <summary>The bits of NBD's base:allocation (proto.md).</summary>
[Flags]
public enum ExtentKind
{
    Data = 0,

    /// <summary>Not allocated on the medium (for an overlay: not present in this layer).</summary>
    Hole = 1,

    Zero = 2,
}

public readonly record struct BlockExtent(BlockRange Range, ExtentKind Kind);

public static class BlockDeviceExtensions
{
    public static bool IsAllZero(this ReadOnlySpan<byte> bytes) => !bytes.ContainsAnyExcept((byte)0);

    public static bool IsAllZero(this Span<byte> bytes) => IsAllZero((ReadOnlySpan<byte>)bytes);

    public static BlockStatus CheckRead(this IBlockDevice device, long offsetBytes, long lengthBytes) =>
        Check(device, offsetBytes, lengthBytes, BlockStatus.InvalidArgument);

    public static BlockStatus CheckWrite(this IBlockDevice device, long offsetBytes, long lengthBytes) =>
        device.Capabilities.IsReadOnly ? BlockStatus.NotPermitted : Check(device, offsetBytes, lengthBytes, BlockStatus.NoSpace);

    public static BlockStatus CheckDiscard(this IBlockDevice device, long offsetBytes, long lengthBytes) =>
        device.Capabilities.IsReadOnly
            ? BlockStatus.NotPermitted
            : Check(device, offsetBytes, lengthBytes, BlockStatus.InvalidArgument);

    private static BlockStatus Check(IBlockDevice device, long offsetBytes, long lengthBytes, BlockStatus pastEnd)
    {
        long mask = device.Capabilities.MinimumBlockBytes - 1;
        if (offsetBytes < 0 || lengthBytes < 0)
        {
            return BlockStatus.InvalidArgument;
        }

        if (lengthBytes > device.LengthBytes - offsetBytes)
        {
            return pastEnd;
        }

        return ((offsetBytes | lengthBytes) & mask) == 0 ? BlockStatus.Ok : BlockStatus.InvalidArgument;
    }
}

public sealed class BlockIoException(BlockStatus status, string request, BlockRange range)
    : IOException($"{request} of {range}: {status}")
{
    public BlockStatus Status { get; } = status;

    public BlockRange Range { get; } = range;
}
