using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Handles the loss of the last peer. The state becomes Suspended at once, and Degraded when the record says Stale. If the record names
/// another primary, this one is fenced. A wrong order in <see cref="DegradeAsync"/> would lose acknowledged writes.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Reads continue for this long without the arbiter. It usually answers within milliseconds, so no read waits.</summary>
    private static readonly TimeSpan HoldReadsAfter = TimeSpan.FromMilliseconds(500);

    /// <summary>A primary that may lack writes must record Stale within this time, or reconnect. The API server may be slow.</summary>
    private static readonly TimeSpan GiveUpLifetime = TimeSpan.FromSeconds(15);

    private ITimer? peerTimeoutTimer;

    internal void BeginShutdown(TimeSpan peerTimeout)
    {
        timeouts.BeginShutdown(peerTimeout);
        shutdownBegun.TrySetResult();
        if (DefersLeave)
        {
            // The flush of the close would make the stopped copy Stale.
            Degrade("another agent has stopped too", BlockStatus.Ok, ServeState.Replicating, defers: true);
        }
    }

    Task<bool> IPeerOwner.TryStoreSyncPointAsync(PeerReplica secondary) => TryStoreSyncPointAsync(secondary);

    /// <summary>For a request that went to the only peer.</summary>
    private void ForwardFailed(string reason, BlockStatus status, bool isFlush = false)
    {
        if (Attached is { } partner)
        {
            PeerFailed(partner, reason, status, isFlush);
        }
    }

    /// <param name="status">Ok for a requested detach. Any other status is latched as <see cref="ReplicationError.Forward"/>.</param>
    /// <param name="from">The call does nothing in any other state.</param>
    /// <param name="defers">See <see cref="DeferStaleAsync"/>.</param>
    private void Degrade(string reason, BlockStatus status, ServeState from, bool defers = false)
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

        tasks.Own(Task.Run(() => DegradeAsync(reason, from)));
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

        using Scope turn = await calls.LockAsync(token);
        if (!isRolledBack)
        {
            Degrade(reason, status, ServeState.Waiting);
        }
    }

    private Task DegradeAndWaitAsync(string reason, CancellationToken token)
    {
        Degrade(reason, BlockStatus.Ok, ServeState.Replicating);
        serve.Demand();
        return WaitForStateAsync(state => state == ServeState.Degraded, token);
    }

    /// <summary>
    /// Records Stale, then marks the ranges that may be on one disk only, then releases the acknowledgements. In this order no acknowledged
    /// write is lost or missed by the next resync.
    /// </summary>
    private async Task DegradeAsync(string reason, ServeState from)
    {
        tasks.Assert(from != ServeState.Waiting || !isRolledBack, "a primary never gives up a secondary that is newer than itself");
        BlockRange[] unreadable = [.. peers.All.SelectMany(peer => peer.Unreadable)];
        bool mayHaveLostWrites = peers.All.Any(peer => peer.HasFailedFlush);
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

        losses.GiveUpIfMissing();
        LineageRecord before = lineage.Record;
        List<BlockRange> doubtful = [.. Doubtful(), .. unreadable];
        await StoreUntilDoneAsync(() => lineage.DegradeAsync(doubtful, mayHaveLostWrites));
        await repair.DrainWriteBacksAsync();
        tasks.Assert(!records.HasCandidate || serve.IsOver, "a primary serves alone only if its secondary cannot be promoted");
        tasks.Assert(peers.All is [], "a primary disconnects every peer before it serves alone");
        tasks.Assert(Lineage is { Attached: false, ServedAlone: true }, "a primary stores the loss of its peer before it serves alone");
        tasks.Assert(!before.Attached || Lineage.Current != before.Current, "a primary begins a generation before it serves alone");
        tasks.Assert(!before.Attached || lineage.IsTracking, "a primary starts its dirty map before it serves alone");
        tasks.Assert(doubtful.TrueForAll(lineage.Dirty.IsAllSet), "the dirty map has the writes in flight before one is acknowledged");
        outOfSync.Forget();
        serve.TryChange([ServeState.Suspended], ServeState.Degraded, reason);
    }

    /// <param name="mayRecover">False if the secondary has had its time to take over.</param>
    private async Task<RecordOutcome> RecordStaleAsync(bool mayRecover)
    {
        tasks.Assert(serve.State is not (ServeState.Replicating or ServeState.Degraded), "a primary holds writes while it records Stale");
        long decided = time.GetTimestamp();
        Task flushed = Task.CompletedTask;
        if (IsRecordedInSync)
        {
            await Takeover.PollRecordUntilAsync(flushed = FlushFileAsync());
            await (disk.HasFailedFlush || mayRecover ? Takeover.WaitAsync(serve.State) : Task.CompletedTask);
            await (mayRecover ? ReopenIfWritesAreMissingAsync() : Task.CompletedTask);
        }

        // A primary that cannot store its lineage cannot serve alone, so the secondary must stay InSync. At the start of a term, the
        // open has just stored it.
        Task prepared = Task.CompletedTask;
        if (IsRecordedInSync && serve.State == ServeState.Suspended)
        {
            int attempts = 0;
            prepared = StoreUntilDoneAsync(() =>
            {
                attempts++;
                return IsRecordedInSync ? lineage.PrepareDegradeAsync(Doubtful()) : default;
            });
            await Task.WhenAll(prepared, Takeover.PollRecordUntilAsync(prepared));
            bool isLate = disk.Condition.MayBeIncomplete && !disk.HasFailedFlush && time.GetElapsedTime(decided) > GiveUpLifetime;
            if ((attempts > 1 || isLate) && IsRecordedInSync)
            {
                // The same fault may have prevented the attach, or the secondary may have returned. It gets another chance.
                await ReopenIfWritesAreMissingAsync();
            }
        }

        tasks.Assert(flushed.IsCompleted || serve.IsOver, "a primary flushes its disk before the record says Stale");
        tasks.Assert(prepared.IsCompletedSuccessfully, "a primary proves that it can store its lineage before the record says Stale");

        // The secondary may return while the record cannot be written. Only a reopened primary connects to it again.
        bool expires = disk.Condition.MayBeIncomplete && IsRecordedInSync && Reopening.IsAllowed && serve.State == ServeState.Suspended;
        using ITimer? expiry = expires ? tasks.CreateTimer(time, Reopening.Request, GiveUpLifetime) : null;
        long lost = time.GetTimestamp();
        return await records.SetStaleAsync(() => tasks.Crash is null && IsDiskResponsive(lost), tasks.Closing);
    }

    /// <summary>A failure shows in <see cref="OwnDisk.HasFailedFlush"/>.</summary>
    private Task FlushFileAsync() => disk.Watched.WaitAsync((options.Disk ?? local).FlushAsync()).AsTask();

    /// <summary>Does not return if it requests a reopen.</summary>
    private async Task ReopenIfWritesAreMissingAsync()
    {
        if (disk.Condition.Loss >= LossLevel.InterruptedFlush && Reopening.IsAllowed && !serve.IsOver)
        {
            Reopening.Request();
            await Task.Delay(Timeout.InfiniteTimeSpan, time, tasks.Closing);
        }
    }

    /// <summary>The lineage counts only if a failover can help. A fault would cancel an attach that is syncing a large map.</summary>
    private bool IsDiskHung => IsOverdue(quorum.OldestLocalCall()) || (IsRecordedInSync && IsOverdue(lineageCalls.Oldest()));

    private bool IsOverdue(long? call) => call is { } started && time.GetElapsedTime(started) >= PendingCalls.DiskTimeout;

    /// <summary>
    /// False while the disk has not answered a call from before the loss of the secondary, or a later one for longer than
    /// <see cref="PendingCalls.SlowDiskCall"/>. Then the secondary may have the only copy that can serve, so it must stay InSync.
    /// </summary>
    private bool IsDiskResponsive(long lost) =>
        quorum.OldestLocalCall() is not { } oldest || (oldest > lost && time.GetElapsedTime(oldest) < PendingCalls.SlowDiskCall);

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
                await tasks.GuardAsync(store());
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

    private void NotePeerTimeout()
    {
        Takeover.IsSecondaryReachable = true;
        if (Attached is { State: PeerState.Resyncing } secondary && !IsRecordedInSync)
        {
            failedResync.Note(secondary, status: null);
        }
    }

    /// <summary>Ends a peer if a forward, a checkpoint or a resync request has timed out. Runs four times per timeout.</summary>
    private void CheckPeerTimeout()
    {
        // Send forwards that are stuck behind a hung local disk. They are not the secondary's fault.
        foreach (PeerReplica peer in peers.All)
        {
            peer.Link.Push();
        }

        // The link's thread writes to the local disk. Meanwhile it reads neither the secondary's answers nor the end of the connection.
        long? oldestCall = quorum.OldestLocalCall();
        Array.ForEach(oldestCall is null ? [] : peers.All, peer => peer.Link.CheckConnection());
        if (quorum.TakeLinkBlockedTime() >= timeouts.CheckInterval / 2
            || (oldestCall is { } started && time.GetElapsedTime(started) >= PendingCalls.SlowDiskCall))
        {
            timeouts.NoteSlowDisk();
        }

        foreach (PeerReplica peer in peers.All.Where(peer => !peer.IsGone))
        {
            // The copy to a further peer may be slow as long as no guest waits for it.
            TimeSpan own = peer.UnansweredFor is var waited && (peer.IsBound || waited >= timeouts.ForDisk) ? waited : TimeSpan.Zero;
            TimeSpan oldest = new[] { quorum.OldestForwardTo(peer), own }.Max();
            if (peer.IsOverdue(oldest))
            {
                if (peer.IsBound)
                {
                    NotePeerTimeout();
                }
                else
                {
                    failedResync.Note(peer, status: null);
                }

                string name = peers.All.Length > 1 ? peer.Link.PeerNode : "the secondary";
                PeerFailed(peer, $"{name} has not answered a request for {oldest.TotalSeconds:F1} s", BlockStatus.IoError);
            }
        }
    }
}
