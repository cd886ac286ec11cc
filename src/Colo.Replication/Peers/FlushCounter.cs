using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Numbers the primary's own flushes of one disk, so that an assertion can show that a step is durable. Thread-safe.</summary>
internal sealed class FlushCounter(IBlockDevice disk)
{
    private readonly Lock gate = new();
    private long begun;
    private long newestSucceeded;

    public long Begun => Volatile.Read(ref begun);

    /// <summary>True if a flush has succeeded that started after <see cref="Begun"/> had this value.</summary>
    public bool HasFlushedSince(long mark) => Volatile.Read(ref newestSucceeded) > mark;

    public async ValueTask<BlockStatus> FlushAsync()
    {
        long number = Interlocked.Increment(ref begun);
        BlockStatus status = await disk.FlushAsync();
        lock (gate)
        {
            newestSucceeded = Math.Max(newestSucceeded, status == BlockStatus.Ok ? number : 0);
        }

        return status;
    }
}
