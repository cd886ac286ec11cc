namespace Colo.Blocks;

public interface IBatchSink
{
    /// <summary>Sends the buffered data. Must not throw.</summary>
    void FlushBatch();
}

/// <summary>How long the thread of a batch may wait for a disk.</summary>
public enum DiskWait
{
    /// <summary>For a write to the page cache, which blocks only if the disk is overloaded or hangs.</summary>
    Cache,

    /// <summary>The thread must outlive a hung disk.</summary>
    Never,

    /// <summary>Also for one quick sync at the end of the batch. Waking a worker would take nearly as long.</summary>
    QuickSync,
}

/// <summary>
/// Combines the sends of one thread, like block plugging in Linux. A receiver opens a batch around a burst of requests or replies. Each
/// sink calls <see cref="Defer"/> and is flushed when the batch ends.
/// </summary>
/// <remarks>A batch is thread-local. Never keep it open across an await.</remarks>
public static class IoBatch
{
    [ThreadStatic]
    private static List<IBatchSink>? sinks;

    [ThreadStatic]
    private static int depth;

    [ThreadStatic]
    private static DiskWait wait;

    [ThreadStatic]
    private static IBatchSink? last;

    /// <summary>A hung disk would stop this thread's other work. On the thread pool, that includes the heartbeats of all volumes.</summary>
    public static bool MustNotWait => wait == DiskWait.Never || Thread.CurrentThread.IsThreadPoolThread;

    /// <summary>Opens a batch. A nested one joins the outer one. Dispose ends it.</summary>
    public static Scope Begin() => Begin(wait);

    public static Scope Begin(DiskWait allowed)
    {
        Scope scope = new(wait);
        wait = depth++ == 0 || allowed == DiskWait.Never ? allowed : wait;
        return scope;
    }

    /// <summary>Flushes a sink that blocks for a quick sync, after all other sinks. False if this batch does not allow that.</summary>
    public static bool TryDeferSync(IBatchSink sink)
    {
        bool isAllowed = wait == DiskWait.QuickSync && last is null && !MustNotWait;
        last = isAllowed ? sink : last;
        return isAllowed;
    }

    /// <summary>Flushes <paramref name="sink"/> once at the end of this thread's batch, or immediately if there is no batch.</summary>
    public static void Defer(IBatchSink sink)
    {
        if (depth == 0)
        {
            sink.FlushBatch();
            return;
        }

        List<IBatchSink> pending = sinks ??= [];
        foreach (IBatchSink known in pending)
        {
            if (ReferenceEquals(known, sink))
            {
                return;
            }
        }

        pending.Add(sink);
    }

    private static void End(DiskWait outer)
    {
        if (depth == 1)
        {
            FlushSinks();
            if (last is { } sync)
            {
                (last, wait) = (null, DiskWait.Cache);
                sync.FlushBatch();
                FlushSinks();
            }
        }

        (depth, wait) = (depth - 1, outer);
    }

    /// <summary>A flush may complete requests and so defer more sinks, including itself.</summary>
    private static void FlushSinks()
    {
        while (sinks is [var sink, ..])
        {
            sinks.RemoveAt(0);
            sink.FlushBatch();
        }
    }

    public readonly struct Scope(DiskWait outer) : IDisposable
    {
        public void Dispose() => End(outer);
    }
}
