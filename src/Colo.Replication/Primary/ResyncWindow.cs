namespace Colo.Replication;

/// <summary>
/// The amount of data that a resync sends between two flushes of the secondary. A guest's flush has to write that data too, within the
/// peer timeout. So the window starts small and follows the speed of the disk, which other resyncs may share.
/// </summary>
internal sealed class ResyncWindow(long minBytes, long maxBytes, TimeSpan peerTimeout)
{
    /// <summary>The next window is sent during a flush, so a guest may wait for two. That leaves half of the timeout as a margin.</summary>
    private readonly TimeSpan targetFlushTime = peerTimeout / 4;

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
