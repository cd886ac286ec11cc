using System.Diagnostics;

namespace Colo.Linux;

/// <summary>Predicts whether a file's next sync ends so soon that its caller should wait for it, instead of waking a worker.</summary>
/// <remarks>The caller's other requests wait meanwhile. A wrong prediction delays them by one sync.</remarks>
internal sealed class QuickSyncs
{
    /// <summary>A commit of a database, or of a file system's journal.</summary>
    public const int MaxBytes = 64 << 10;

    /// <summary>Against a longer sync, the wake-up of a worker does not count.</summary>
    private static readonly TimeSpan MaxTime = TimeSpan.FromMilliseconds(2);

    /// <summary>So many quick syncs must follow a slow one.</summary>
    private const int ProofSyncs = 4;

    private long unflushedBytes;
    private int quickInARow;

    public bool IsNextQuick(long addedBytes = 0) =>
        Volatile.Read(ref quickInARow) >= ProofSyncs && Volatile.Read(ref unflushedBytes) + addedBytes <= MaxBytes;

    public void NoteChange(long bytes) => Interlocked.Add(ref unflushedBytes, bytes);

    /// <summary>Returns the timestamp for <see cref="End"/>, or 0 if this flush has too much to write to say anything.</summary>
    public long BeginFlush() => Interlocked.Exchange(ref unflushedBytes, 0) <= MaxBytes ? Stopwatch.GetTimestamp() : 0;

    public void End(long began)
    {
        if (began != 0)
        {
            Volatile.Write(ref quickInARow, Stopwatch.GetElapsedTime(began) <= MaxTime ? Math.Min(quickInARow + 1, ProofSyncs) : 0);
        }
    }
}
