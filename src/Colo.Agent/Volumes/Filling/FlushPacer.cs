using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Flushes a download's writes whenever they reach the <see cref="FlushWindow"/>. One call at a time.</summary>
internal sealed class FlushPacer(Func<Task> flushAsync, TimeProvider time)
{
    /// <summary>At this size, the fixed cost of a flush is small even on a fast disk.</summary>
    private const int MaxUnflushedBytes = 64 << 20;

    /// <summary>A third of the default peer timeout.</summary>
    private static readonly TimeSpan TargetFlushTime = TimeSpan.FromSeconds(1);

    private readonly FlushWindow window = new(FillTarget.ChunkBytes, MaxUnflushedBytes, TargetFlushTime);
    private long unflushedBytes;

    public Task WroteAsync(long bytes) => (unflushedBytes += bytes) >= window.Bytes ? FlushAsync() : Task.CompletedTask;

    public async Task FlushAsync()
    {
        long began = time.GetTimestamp();
        await flushAsync();
        window.Flushed(new(unflushedBytes, Writes: 1), time.GetElapsedTime(began));
        unflushedBytes = 0;
    }
}
