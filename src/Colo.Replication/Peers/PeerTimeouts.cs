namespace Colo.Replication;

/// <summary>How long a primary waits for its peers. Each peer applies these limits to its own requests. Thread-safe.</summary>
/// <param name="Configured">The volume's peer timeout.</param>
/// <param name="Expired">Called when a bound peer is overdue.</param>
internal sealed record PeerTimeouts(TimeSpan Configured, TimeProvider Time, Func<bool> IsRecordedInSync, Action Expired)
{
    private long shutdownTicks;

    /// <summary>When a slow call to the local disk was last seen, or 0.</summary>
    private long diskSlowAt;

    public TimeSpan CheckInterval => Configured / 4;

    /// <summary>For work that the primary itself puts on the peer's disk. A drop would only add a resync to that load.</summary>
    public TimeSpan ForDisk => ForAnswer > PendingCalls.DiskTimeout ? ForAnswer : PendingCalls.DiskTimeout;

    /// <summary>The agent is stopping, and the secondary can take over. If it became Stale now, no copy would be left to serve.</summary>
    public bool IsHandingOver => Volatile.Read(ref shutdownTicks) > 0 && IsRecordedInSync();

    private TimeSpan ForAnswer => IsHandingOver ? new(Math.Max(Configured.Ticks, shutdownTicks)) : Configured;

    public void BeginShutdown(TimeSpan timeout) => Volatile.Write(ref shutdownTicks, timeout.Ticks);

    public void NoteSlowDisk() => Volatile.Write(ref diskSlowAt, Time.GetTimestamp());

    /// <summary>
    /// The time in which this disk is slow too does not count. A burst of writes delays both disks, and the guest would wait for this one
    /// anyway. The link's own request timeout limits the wait. During a resync, every request waits behind the copy. A peer that answers
    /// other requests is working through a queue too.
    /// </summary>
    public bool IsOverdue(TimeSpan unanswered, long lastAnswerAt) =>
        unanswered >= (IsRecordedInSync() && !IsRecent(lastAnswerAt) ? ForAnswer : ForDisk) && !IsRecent(Volatile.Read(ref diskSlowAt));

    private bool IsRecent(long timestamp) => timestamp > 0 && Time.GetElapsedTime(timestamp) < Configured;
}
