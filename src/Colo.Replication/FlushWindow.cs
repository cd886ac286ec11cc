namespace Colo.Replication;

/// <summary>
/// The amount of data that a bulk copy writes between two flushes. The page cache would take it much faster than the disk, and the next
/// flush would then look like a hung disk. So the window starts small and follows the speed of the disk, which others may share.
/// </summary>
public sealed class FlushWindow(long minBytes, long maxBytes, TimeSpan targetFlushTime)
{
    public long Bytes { get => Math.Max(minBytes, field); private set; }

    public void Flushed(long dataBytes, TimeSpan took)
    {
        // A flush of less than a window does not show that the disk can take more.
        long next = took > targetFlushTime ? Bytes / 2
            : dataBytes < Bytes ? Bytes
            : took > targetFlushTime / 2 ? Bytes + minBytes
            : Bytes * 2;
        Bytes = Math.Min(next, maxBytes);
    }
}
