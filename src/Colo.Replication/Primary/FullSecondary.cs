namespace Colo.Replication;

/// <summary>Remembers the secondary whose resync met a full pool, until a resync completes. Thread-safe.</summary>
internal sealed class FullSecondary(TimeProvider time)
{
    /// <summary>Doubles with each failure, because each attempt changes the record twice and fills the pool again.</summary>
    private static readonly TimeSpan FirstPause = TimeSpan.FromSeconds(1);

    /// <summary>The longest time from freeing space to the next attempt.</summary>
    private static readonly TimeSpan LongestPause = TimeSpan.FromSeconds(30);

    private volatile Failure? last;

    private sealed record Failure(Attachment Attachment, long At, TimeSpan Pause);

    public bool Is(string node) => Of(node) is not null;

    public bool IsPaused(string node) => Of(node) is { } failure && time.GetElapsedTime(failure.At) < failure.Pause;

    /// <summary>All failed requests of one attachment count once.</summary>
    public void Note(Attachment secondary)
    {
        Failure? former = Of(secondary.Link.PeerNode);
        if (former?.Attachment != secondary)
        {
            TimeSpan pause = former is null ? FirstPause : former.Pause + former.Pause;
            last = new(secondary, time.GetTimestamp(), pause < LongestPause ? pause : LongestPause);
        }
    }

    public void Forget() => last = null;

    private Failure? Of(string node) => last is { } failure && failure.Attachment.Link.PeerNode == node ? failure : null;
}
