using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Handles the loss of the secondary. The state becomes Suspended at once, and Degraded when the record says Stale. If the record names
/// another primary, this one is fenced. A wrong order in <see cref="DegradeAsync"/> would lose acknowledged writes.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Reads continue for this long without the arbiter. It usually answers within milliseconds, so no read waits.</summary>
    private static readonly TimeSpan HoldReadsAfter = TimeSpan.FromMilliseconds(500);

    /// <summary>Allows for a busy disk. It is longer than the peer timeout, because a failover interrupts the guest.</summary>
    internal static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(10);

    /// <summary>A disk call that takes longer may be hung.</summary>
    internal static readonly TimeSpan SlowDiskCall = TimeSpan.FromSeconds(1);

    private ITimer? peerTimeoutTimer;
    private long shutdownPeerTimeoutTicks;

    /// <summary>When a slow call to the local disk was last seen, or 0.</summary>
    private long diskSlowAt;

    private TimeSpan PeerCheckInterval => options.PeerTimeout / 4;

    private TimeSpan PeerTimeout =>
        IsHandingOver ? new(Math.Max(options.PeerTimeout.Ticks, shutdownPeerTimeoutTicks)) : options.PeerTimeout;

    /// <summary>For work that the primary itself puts on the secondary's disk. A drop would only add a resync to that load.</summary>
    private TimeSpan PeerDiskTimeout => PeerTimeout > DiskTimeout ? PeerTimeout : DiskTimeout;

    /// <summary>The agent is stopping, and the secondary can take over. If it became Stale now, no copy would be left to serve.</summary>
    private bool IsHandingOver => Volatile.Read(ref shutdownPeerTimeoutTicks) > 0 && IsRecordedInSync;

    internal void BeginShutdown(TimeSpan peerTimeout)
    {
        Volatile.Write(ref shutdownPeerTimeoutTicks, peerTimeout.Ticks);
        shutdownBegun.TrySetResult();
    }

    PeerReplica? IPeerOwner.Secondary => Attached;

    IReplicationLink? IPeerOwner.CompleteSecondary => CompleteSecondary;

    Task<BlockStatus> IPeerOwner.WaitForPeerAsync(Task<BlockStatus> answer, TimeSpan? atLeast) => WaitForPeerAsync(answer, atLeast);

    Task<BlockStatus> IPeerOwner.FlushSecondaryAsync(IReplicationLink remote) => FlushSecondaryAsync(remote);

    Task<bool> IPeerOwner.TryStoreSyncPointAsync(PeerReplica secondary) => TryStoreSyncPointAsync(secondary);

    void IPeerOwner.ForwardFailed(string reason, BlockStatus status, bool isFlush) => ForwardFailed(reason, status, isFlush);

    /// <summary>Drops a copy that is still being built. Ignores a former peer, whose requests may end late.</summary>
    private void PeerFailed(PeerReplica peer, string reason, BlockStatus status, bool isFlush = false)
    {
        if (peers.TryDrop(peer))
        {
            failedMove.Note(peer, status, reason);
        }
        else if (peers.All.Contains(peer))
        {
            ForwardFailed(reason, status, isFlush);
        }
    }

    /// <summary>Degrades after any failed request to the secondary. Called on the I/O path.</summary>
    /// <param name="isFlush">After a failed flush, the secondary may have lost every write since the previous one. Linux reports that once
    /// and drops the pages.</param>
    private void ForwardFailed(string reason, BlockStatus status, bool isFlush = false)
    {
        PeerReplica? secondary = Attached;
        bool isDiskError = status != BlockStatus.Shutdown && secondary is { Link.Lost.IsCompleted: false };
        bool hasFailedFlush = isFlush && isDiskError;
        if ((status == BlockStatus.NoSpace || hasFailedFlush || (isDiskError && !IsRecordedInSync)) && secondary is { IsReadable: false })
        {
            failedResync.Note(secondary, status, reason);
        }

        Degrade(reason, status, ServeState.Replicating, mayHaveLostWrites: hasFailedFlush, defers: IsOrderlyLoss(secondary));
    }

    /// <param name="status">Ok for a requested detach. Any other status is latched as <see cref="ReplicationError.Forward"/>.</param>
    /// <param name="from">The call does nothing in any other state.</param>
    /// <param name="mayHaveLostWrites">The next resync copies everything that the secondary had not flushed.</param>
    /// <param name="defers">See <see cref="DeferStaleAsync"/>.</param>
    private void Degrade(string reason, BlockStatus status, ServeState from, bool mayHaveLostWrites = false, bool defers = false)
    {
        if (!serve.TryChange([from], ServeState.Suspended, reason))
        {
            return;
        }

        isDeferring = defers;
        if (status != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.Forward, status, reason);
        }

        tasks.Own(Task.Run(() => DegradeAsync(reason, mayHaveLostWrites, from)));
    }

    /// <summary>
    /// The only way from Waiting to Degraded. It never runs during an attach, which decides what to copy on the premise that nothing was
    /// written since the restart.
    /// </summary>
    private async Task StopWaitingAsync(string reason, BlockStatus status, CancellationToken token)
    {
        if (serve.State != ServeState.Waiting)
        {
            return;
        }

        await calls.WaitAsync(token);
        try
        {
            if (!isRolledBack)
            {
                Degrade(reason, status, ServeState.Waiting);
            }
        }
        finally
        {
            calls.Release();
        }
    }

    private async Task DegradeAndWaitAsync(string reason, CancellationToken token)
    {
        Degrade(reason, BlockStatus.Ok, ServeState.Replicating);
        while (true)
        {
            Task changed = serve.Changed;
            serve.Demand();
            switch (serve.State)
            {
                case ServeState.Degraded:
                    return;
                case ServeState.Fenced or ServeState.Closed:
                    throw new ReplicationException(ReplicationFault.Superseded, serve.Reason);
            }

            await Losses.WaitUnlessReopeningAsync(changed, token);
        }
    }

    /// <summary>
    /// Records Stale, then marks the ranges that may be on one disk only, then releases the acknowledgements. In this order no acknowledged
    /// write is lost or missed by the next resync.
    /// </summary>
    private async Task DegradeAsync(string reason, bool mayHaveLostWrites, ServeState from)
    {
        BlockRange[] unverified = verifies.Last is { Progress.State: VerifyState.Running, LateRange: { } late } ? [late] : [];
        if (Interlocked.Exchange(ref hasProbeFailed, false))
        {
            unverified = [.. unverified, new(0, ProbeBytes)];
        }

        peers.CloseAll();
        if (isDeferring && !await DeferStaleAsync())
        {
            return;
        }

        Task<RecordOutcome> recording = RecordStaleAsync(mayRecover: from == ServeState.Replicating);
        if (await Task.WhenAny(recording, Task.Delay(HoldReadsAfter, time)) != recording)
        {
            serve.HoldReads();
        }

        if (await recording == RecordOutcome.Superseded)
        {
            Fence($"the record names {records.Primary}");
            return;
        }

        // Writing the map may take a while, but the secondary can no longer be promoted.
        serve.ReleaseReads();

        if (lineage is not null)
        {
            Losses.ReportGivenUpWrites();
            List<BlockRange> doubtful = [.. Doubtful(), .. unverified];
            await StoreUntilDoneAsync(() => lineage.DegradeAsync(doubtful, mayHaveLostWrites));
        }

        await repair.DrainWriteBacksAsync();
        tasks.Assert(!HasCandidate || serve.IsOver, "a primary serves alone only if its secondary cannot be promoted");
        tasks.Assert(Lineage is not { Attached: true }, "a primary stores the loss of its secondary before it serves alone");
        outOfSync.Forget();
        serve.TryChange([ServeState.Suspended], ServeState.Degraded, reason);
    }

    private async Task<RecordOutcome> RecordStaleAsync(bool mayRecover)
    {
        long decided = time.GetTimestamp();
        await Losses.FlushBeforeStaleAsync(mayRecover);

        // A primary that cannot store its lineage cannot serve alone, so the secondary must stay InSync. At the start of a term, the
        // open has just stored it.
        if (lineage is not null && IsRecordedInSync && serve.State == ServeState.Suspended)
        {
            int attempts = 0;
            Task prepared = StoreUntilDoneAsync(() =>
            {
                attempts++;
                return IsRecordedInSync ? lineage.PrepareDegradeAsync(Doubtful()) : default;
            });
            await Task.WhenAll(prepared, Losses.PollRecordUntilAsync(prepared));
            bool isLate = Losses.Condition.MayBeIncomplete && !Losses.HasFailedFlush
                && time.GetElapsedTime(decided) > LostWrites.GiveUpLifetime;
            if ((attempts > 1 || isLate) && IsRecordedInSync)
            {
                // The same fault may have prevented the attach, or the secondary may have returned. It gets another chance.
                await Losses.ReopenIfWritesAreMissingAsync();
            }
        }

        using ITimer? expiry = Losses.ReopenIfStaleIsDelayed();
        long lost = time.GetTimestamp();
        return await records.SetStaleAsync(() => tasks.Crash is null && IsDiskResponsive(lost), tasks.Closing);
    }

    /// <summary>The lineage counts only if a failover can help. A fault would cancel an attach that is syncing a large map.</summary>
    private bool IsDiskHung => IsOverdue(quorum.OldestLocalCall()) || (IsRecordedInSync && IsOverdue(lineageCalls.Oldest()));

    private bool IsOverdue(long? call) => call is { } started && time.GetElapsedTime(started) >= DiskTimeout;

    /// <summary>
    /// False while the disk has not answered a call from before the loss of the secondary, or a later one for longer than
    /// <see cref="SlowDiskCall"/>. Then the secondary may have the only copy that can serve, so it must stay InSync.
    /// </summary>
    private bool IsDiskResponsive(long lost) =>
        quorum.OldestLocalCall() is not { } oldest || (oldest > lost && time.GetElapsedTime(oldest) < SlowDiskCall);

    /// <summary>The ranges that may be on one disk only.</summary>
    private List<BlockRange> Doubtful()
    {
        List<BlockRange> doubtful = [];
        inFlight.CopyTo(doubtful);
        serve.CopyUnrecordedTo(doubtful); // Must come second, because requests move from inFlight to this list.
        doubtful.AddRange(outOfSync.LocalFailed?.SetRanges() ?? []);
        return doubtful;
    }

    /// <summary>The guest waits while the lineage cannot be written.</summary>
    private async Task StoreUntilDoneAsync(Func<ValueTask> store)
    {
        while (true)
        {
            try
            {
                await store();
                return;
            }
            catch (IOException e)
            {
                string failure = $"the map of changed blocks cannot be written: {e.Message}";
                errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, failure);
                serve.Explain(failure);
                await Task.Delay(options.ArbiterRetryLast, time, tasks.Closing);
            }
        }
    }

    /// <summary>
    /// The time in which this disk is slow too does not count. A burst of writes delays both disks, and the guest would wait for this one
    /// anyway. The link's own request timeout limits the wait. During a resync, every request waits behind the copy. A secondary that
    /// answers other requests is working through a queue too.
    /// </summary>
    private bool IsPeerOverdue(TimeSpan unanswered) =>
        unanswered >= (IsRecordedInSync && !quorum.HasRemoteAnsweredWithin(options.PeerTimeout) ? PeerTimeout : PeerDiskTimeout)
        && (Volatile.Read(ref diskSlowAt) is not (> 0 and var at) || time.GetElapsedTime(at) >= options.PeerTimeout);

    /// <exception cref="TimeoutException">The secondary is overdue.</exception>
    private async Task<BlockStatus> WaitForPeerAsync(Task<BlockStatus> answer, TimeSpan? atLeast = null)
    {
        TimeSpan waited = TimeSpan.Zero;
        for (TimeSpan step = atLeast ?? options.PeerTimeout; ; step = PeerCheckInterval)
        {
            try
            {
                return await answer.WaitAsync(step, time);
            }
            catch (TimeoutException) when (!IsPeerOverdue(waited + step))
            {
                waited += step;
            }
            catch (TimeoutException)
            {
                NotePeerTimeout();
                throw;
            }
        }
    }

    private void NotePeerTimeout()
    {
        Losses.IsSecondaryReachable = true;
        if (Attached is { IsReadable: false } secondary && !IsRecordedInSync)
        {
            failedResync.Note(secondary, status: null);
        }
    }

    /// <summary>Degrades if a forward, a checkpoint or a resync request has timed out. Runs four times per timeout.</summary>
    private void CheckPeerTimeout()
    {
        // Send forwards that are stuck behind a hung local disk. They are not the secondary's fault.
        foreach (PeerReplica peer in peers.All)
        {
            peer.Link.Push();
        }

        // The link's thread writes to the local disk. Meanwhile it reads neither the secondary's answers nor the end of the connection.
        long? oldestCall = quorum.OldestLocalCall();
        (oldestCall is null ? null : Attached)?.Link.CheckConnection();
        if (quorum.TakeLinkBlockedTime() >= PeerCheckInterval / 2
            || (oldestCall is { } started && time.GetElapsedTime(started) >= SlowDiskCall))
        {
            Volatile.Write(ref diskSlowAt, time.GetTimestamp());
        }

        if (peers.Next is { UnansweredFor: var waited } next && waited >= PeerDiskTimeout && IsPeerOverdue(waited))
        {
            PeerFailed(next, $"{next.Link.PeerNode} has not answered a request for {waited.TotalSeconds:F1} s", BlockStatus.IoError);
        }

        TimeSpan oldest = new[] { quorum.OldestForward(), Attached?.UnansweredFor ?? TimeSpan.Zero }.Max();
        if (IsPeerOverdue(oldest))
        {
            NotePeerTimeout();
            ForwardFailed($"the secondary has not answered a request for {oldest.TotalSeconds:F1} s", BlockStatus.IoError);
        }
    }
}
