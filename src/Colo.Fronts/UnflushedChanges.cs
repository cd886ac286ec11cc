namespace Colo.Fronts;

/// <summary>Counts completed changes, and how many of them a flush has made durable. Thread-safe.</summary>
internal sealed class UnflushedChanges
{
    private readonly Lock guard = new();
    private long total;
    private long flushed;

    public long Total => Interlocked.Read(ref total);

    public bool Exist
    {
        get
        {
            lock (guard)
            {
                return Total > flushed;
            }
        }
    }

    public void Add() => Interlocked.Increment(ref total);

    /// <param name="formerTotal"><see cref="Total"/> before the flush was sent.</param>
    public void Flushed(long formerTotal)
    {
        lock (guard)
        {
            flushed = Math.Max(flushed, formerTotal);
        }
    }
}
