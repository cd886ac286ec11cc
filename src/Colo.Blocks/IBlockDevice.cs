namespace Colo.Blocks;

/// <summary>
/// A disk: a fixed run of bytes that is read, written, zeroed, discarded and flushed. The one contract that every room of the
/// data plane serves and uses.
/// </summary>
/// <remarks>
/// <para>Requests may overlap in time, from any thread. A request that the device can answer at once completes synchronously;
/// this is the usual case and allocates nothing. Continuations may run on the device's own thread and must not block it.</para>
/// <para>The caller keeps a buffer unchanged and alive until the request's task ends. There is no cancellation of one request:
/// disposing the device answers what is pending with <see cref="BlockStatus.Shutdown"/>.</para>
/// <para>Ranges past the end are refused by the callee: <see cref="BlockStatus.NoSpace"/> for write and zero,
/// <see cref="BlockStatus.InvalidArgument"/> for the rest (NBD proto.md). Failures of the medium are a status, not an exception.</para>
/// <para>A completed write is visible to every later read; it is durable after a later flush, or at once with FUA. The order of two
/// overlapping requests in flight at the same time is not defined.</para>
/// </remarks>
public interface IBlockDevice : IAsyncDisposable
{
    long LengthBytes { get; }

    DeviceCapabilities Capabilities { get; }

    ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination);

    ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None);

    /// <summary>Makes the range read as zeroes. Cheap for any length where <see cref="DeviceCapabilities.CanZeroFast"/>.</summary>
    ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None);

    /// <summary>A hint that the content is no longer needed; reads afterwards give the old bytes or zeroes.</summary>
    ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None);

    /// <summary>Every write completed before this call is on stable storage when it answers Ok (fdatasync).</summary>
    ValueTask<BlockStatus> FlushAsync();

    /// <summary>
    /// Appends the kinds of a prefix of <paramref name="range"/> to <paramref name="extents"/>: in order, without gaps, from its
    /// start, at least one and at most <paramref name="maxExtents"/> extents, never past the end of the range.
    /// </summary>
    ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue);
}

/// <summary>
/// How a block request ended. Values are Linux errno numbers, and at the same time the ones NBD puts on the wire
/// (NBD proto.md, "Error values"). An error is an expected outcome: it is returned, never thrown, on the I/O path.
/// </summary>
public enum BlockStatus
{
    Ok = 0,

    /// <summary>EPERM: the device is read-only.</summary>
    NotPermitted = 1,

    /// <summary>EIO: the medium, or the way to it, failed.</summary>
    IoError = 5,

    /// <summary>ENOMEM.</summary>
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

/// <summary>Modifiers of write, write-zeroes and discard requests, as NBD and QEMU's block layer name them.</summary>
[Flags]
public enum RequestFlags
{
    None = 0,

    /// <summary>FUA: answered only when this request's data is on stable storage.</summary>
    ForceUnitAccess = 1 << 0,

    /// <summary>Write zeroes: the range may become a hole (absence of NBD's NO_HOLE).</summary>
    MayUnmap = 1 << 1,

    /// <summary>Write zeroes: fail at once with <see cref="BlockStatus.NotSupported"/>, changing nothing, rather than write
    /// zero bytes one by one (NBD's FAST_ZERO, QEMU's BDRV_REQ_NO_FALLBACK).</summary>
    FastOnly = 1 << 2,
}

/// <summary>
/// What a device can do, apart from the device itself: fixed while it is open, read once by whoever serves it.
/// </summary>
/// <param name="IsReadOnly">Writes answer <see cref="BlockStatus.NotPermitted"/>.</param>
/// <param name="CanDiscard">Discard frees space; otherwise it is answered Ok and does nothing.</param>
/// <param name="CanZeroFast">Write zeroes with <see cref="RequestFlags.FastOnly"/> can succeed.</param>
/// <param name="FlushCoversAll">A flush covers every write answered before it, whoever sent it (NBD's CAN_MULTI_CONN).</param>
/// <param name="MinimumBlockBytes">Power of two; every offset and length must be a multiple.</param>
/// <param name="PreferredBlockBytes">Power of two; smaller requests cost a read-modify-write.</param>
public sealed record DeviceCapabilities(
    bool IsReadOnly = false,
    bool CanDiscard = true,
    bool CanZeroFast = true,
    bool FlushCoversAll = true,
    int MinimumBlockBytes = 1,
    int PreferredBlockBytes = 4096);

/// <summary>What is known of a run of bytes; the bits are NBD's base:allocation (proto.md).</summary>
[Flags]
public enum ExtentKind
{
    Data = 0,

    /// <summary>Not allocated on the medium (for an overlay: not present in this layer).</summary>
    Hole = 1,

    /// <summary>Reads as zeroes.</summary>
    Zero = 2,
}

/// <summary>One run of equal kind.</summary>
public readonly record struct BlockExtent(BlockRange Range, ExtentKind Kind);

/// <summary>What callers of a device write again and again: the contract's checks, and calls that throw for set-up code.</summary>
public static class BlockDeviceExtensions
{
    /// <summary>True where every byte is zero; reads a vector at a time and stops at the first that is not.</summary>
    public static bool IsAllZero(this ReadOnlySpan<byte> bytes) => !bytes.ContainsAnyExcept((byte)0);

    public static bool IsAllZero(this Span<byte> bytes) => IsAllZero((ReadOnlySpan<byte>)bytes);

    /// <summary>How the contract refuses a read, discard or status query; Ok where it is well-formed.</summary>
    public static BlockStatus CheckRead(this IBlockDevice device, long offsetBytes, long lengthBytes) =>
        Check(device, offsetBytes, lengthBytes, BlockStatus.InvalidArgument);

    /// <summary>How the contract refuses a write or write-zeroes; Ok where it is well-formed.</summary>
    public static BlockStatus CheckWrite(this IBlockDevice device, long offsetBytes, long lengthBytes) =>
        device.Capabilities.IsReadOnly ? BlockStatus.NotPermitted : Check(device, offsetBytes, lengthBytes, BlockStatus.NoSpace);

    /// <summary>How the contract refuses a discard; Ok where it is well-formed.</summary>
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

/// <summary>A request failed where the caller has no use for a status (set-up, tests).</summary>
public sealed class BlockIoException(BlockStatus status, string request, BlockRange range)
    : IOException($"{request} of {range}: {status}")
{
    public BlockStatus Status { get; } = status;

    public BlockRange Range { get; } = range;
}
