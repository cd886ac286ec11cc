namespace Colo.Blocks;

public interface IBatchSink
{
    /// <summary>Sends the buffered data. Must not throw.</summary>
    void FlushBatch();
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

    /// <summary>Opens a batch. A nested one joins the outer one. Dispose ends it.</summary>
    public static Scope Begin()
    {
        depth++;
        return default;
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

    private static void End()
    {
        if (depth > 1 || sinks is null || sinks.Count == 0)
        {
            depth--;
            return;
        }

        // A flush may complete requests and so defer more sinks, including itself.
        while (sinks.Count > 0)
        {
            IBatchSink sink = sinks[0];
            sinks.RemoveAt(0);
            sink.FlushBatch();
        }

        depth--;
    }

    public readonly struct Scope : IDisposable
    {
        public void Dispose() => End();
    }
}
