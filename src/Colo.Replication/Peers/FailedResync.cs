using System.Collections.Concurrent;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Remembers the secondaries whose resync met a full, failing or hung disk, until one completes. Thread-safe.</summary>
internal sealed class FailedResync(TimeProvider time)
{
    /// <summary>Doubles with each failure, because each attempt changes the record twice and meets the same fault again.</summary>
    private static readonly TimeSpan FirstPause = TimeSpan.FromSeconds(1);

    /// <summary>The longest time from freeing space to the next attempt.</summary>
    private static readonly TimeSpan LongestPauseIfFull = TimeSpan.FromSeconds(30);

    /// <summary>This pause is longer, because each failed flush also fails the other busy replicas in that pool.</summary>
    private static readonly TimeSpan LongestPauseIfFailing = TimeSpan.FromMinutes(5);

    /// <summary>Each attempt stalls the guest. But the disk may only be overloaded, and recover without a repair.</summary>
    private static readonly TimeSpan LongestPauseIfLate = TimeSpan.FromMinutes(1);

    private readonly ConcurrentDictionary<string, Failure> last = new(StringComparer.Ordinal);

    private sealed record Failure(PeerReplica Peer, BlockStatus? Status, string Reason, long At, TimeSpan Pause);

    public bool WasFull(string node) => Of(node) is { Status: BlockStatus.NoSpace };

    /// <summary>Returns why the next resync of that node should wait, or null.</summary>
    public string? ReasonToWait(string node) =>
        Of(node) is not { } failure || time.GetElapsedTime(failure.At) >= failure.Pause ? null
        : failure.Status is null ? $"{node} did not answer in time during the last resyncs. Check its disk. The resync is retried"
        : failure.Status == BlockStatus.NoSpace
            ? $"the pool of {node} is full. Free some space there, or delete snapshots. The resync is retried"
        : $"the last resyncs failed ({failure.Reason}). If the disk of {node} is the cause, repair it, or exclude that node from "
            + "placement. The resync is retried";

    /// <summary>All failed requests of one attachment count once. The first I/O error causes no pause. It may be temporary.</summary>
    /// <param name="status">Null after a timeout.</param>
    public void Note(PeerReplica secondary, BlockStatus? status, string reason = "")
    {
        Failure? former = Of(secondary.Link.PeerNode);
        if (former?.Peer != secondary)
        {
            bool isFull = status == BlockStatus.NoSpace;
            TimeSpan longest = isFull ? LongestPauseIfFull : status is null ? LongestPauseIfLate : LongestPauseIfFailing;
            TimeSpan pause = former is null && !isFull ? TimeSpan.Zero : new Backoff(FirstPause, longest).After(former?.Pause ?? default);
            last[secondary.Link.PeerNode] = new(secondary, status, reason, time.GetTimestamp(), pause);
        }
    }

    public void Forget(string node) => last.TryRemove(node, out _);

    private Failure? Of(string node) => last.GetValueOrDefault(node);
}
