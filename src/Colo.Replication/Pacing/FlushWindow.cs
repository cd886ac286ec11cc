namespace Colo.Replication;

/// <summary>
/// The amount that may be written between two flushes. The page cache would take it much faster than the disk, and the next flush would
/// then look like a hung disk. So the window starts small and follows the speed of the disk, which others may share.
/// </summary>
/// <remarks>Bytes and writes have separate limits, because a disk's bandwidth says nothing about its IOPS. Not thread-safe.</remarks>
public sealed class FlushWindow(long minBytes, long maxBytes, TimeSpan targetFlushTime)
{
    /// <summary>The smallest window assumes that a scattered write takes as long as this many sequential bytes.</summary>
    private const int BytesPerSeek = 64 << 10;

    /// <summary>With fewer, the writes of the flush itself would dominate.</summary>
    private const int FewestWrites = 16;
    private const int PageBytes = 4096;

    private readonly long minWrites = Math.Max(FewestWrites, minBytes / BytesPerSeek);

    public long Bytes { get => Math.Max(minBytes, field); private set; }

    public long Writes { get => Math.Max(minWrites, field); private set; }

    public bool IsFilledBy(WriteTotal written) => FillOf(written) >= 1;

    /// <summary>1 for a full window.</summary>
    public double FillOf(WriteTotal written) => Math.Max((double)written.Bytes / Bytes, (double)written.Writes / Writes);

    public void Flushed(WriteTotal written, TimeSpan took)
    {
        Bytes = Math.Min(Next(Bytes, written.Bytes, minBytes), maxBytes);
        Writes = Math.Min(Next(Writes, written.Writes, minWrites), maxBytes / PageBytes);

        // A flush of less than the limit does not show that the disk can take more.
        long Next(long limit, long flushed, long step) =>
            took > targetFlushTime ? (long)(limit * Math.Min(0.5, targetFlushTime / took))
            : flushed < limit ? limit
            : took > targetFlushTime / 2 ? limit + step
            : limit * 2;
    }

    public void Reset() => (Bytes, Writes) = (minBytes, minWrites);
}

public readonly record struct WriteTotal(long Bytes, long Writes)
{
    public WriteTotal Add(long writeBytes) => new(Bytes + writeBytes, Writes + 1);
}
