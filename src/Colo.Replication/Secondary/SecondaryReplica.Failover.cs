using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class SecondaryReplica
{
    private const string LostCheckpoint = "the buffer failed a flush or is gone, so the last checkpoint is lost";

    /// <summary>
    /// The pauses between commit attempts double, because each attempt copies the whole buffer, and a full or disconnected disk
    /// rarely recovers sooner.
    /// </summary>
    private static readonly Backoff CommitPauses = new(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(30));

    /// <summary>Longer than the control plane takes from its check to the promotion.</summary>
    private static readonly TimeSpan KeepCheckpointFor = TimeSpan.FromMinutes(1);

    private readonly Func<Task> storeCommitted;
    private long? checkedAt;
    private long checkedEpoch;
    private FailoverCommit? failoverCommit;

    /// <summary>The guest's disk after Stop(failover). Earlier requests fail with Shutdown. Disposing it does nothing.</summary>
    public IBlockDevice PromotedDisk { get; }

    /// <summary>Completes when the commit of a failover ends. True if the state is Done, false if the replica was closed first.</summary>
    public Task<bool> CommitCompletion { get; private set; } = Task.FromResult(true);

    public CopyFault? PromotionRefusal(RecoveryPoint recoveryPoint) => PromotionRefusal(recoveryPoint == RecoveryPoint.LastCheckpoint);

    /// <summary>Ends replication. With failover, the recovery point is served at once. Without, a final checkpoint is taken.</summary>
    /// <exception cref="ReplicationException">A resync is running, or there is no last checkpoint.</exception>
    public async ValueTask StopAsync(Term term, bool failover, RecoveryPoint recoveryPoint)
    {
        // From here on the old primary's forwards are rejected, even if the rest fails.
        await terms.AcceptAsync(term);
        using Scope paused = gate.HoldScope();
        using Scope locked = await calls.LockAsync();
        await StopHeldAsync(term, failover, recoveryPoint);
    }

    /// <summary>Limits the commit before a shutdown. The next process repeats it. Waiting flushes get Shutdown.</summary>
    public void EndCommit(TimeSpan after) => closing.CancelAfter(after);

    /// <summary>Prepares a failover to LastCheckpoint. For a while, a full buffer then fails writes and keeps the checkpoint.</summary>
    public async Task CheckBuffersAsync()
    {
        // A drop that has begun ends first, so that the caller sees it. No other one begins afterwards.
        await recording.WaitAsync(CancellationToken.None);
        (checkedEpoch, checkedAt) = (Epoch, time.GetTimestamp());
        recording.Release();
        using Scope inside = await gate.EnterScopeAsync();
        await DropCheckpointIfLostAsync();
    }

    /// <summary>Drops the checkpoint if its buffers are gone or fail a flush. No request or call waits for the flush.</summary>
    public async Task FlushBuffersAsync()
    {
        buffers?.Pacer?.ResetIfIdle();
        if (HoldsCheckpoint && buffers?.Pair is { } pair && !(await epochs.IsInPlaceAsync(pair.Epoch) && await epochs.TryFlushAsync(pair)))
        {
            await DropCheckpointOfAsync(pair);
        }
    }

    private async Task DropCheckpointOfAsync(EpochOverlays lost)
    {
        using Scope inside = await gate.EnterScopeAsync();
        if (serving == Serving.Replicating && HoldsCheckpoint && lost == buffers?.Pair)
        {
            await DropLostCheckpointAsync();
        }
    }

    /// <summary>Stores the epoch record again, as a failover would.</summary>
    /// <exception cref="ReplicationException">It cannot be stored.</exception>
    public async Task RewriteEpochAsync()
    {
        using Scope inside = await gate.EnterScopeAsync();
        using Scope locked = await recording.LockAsync();
        if (serving == Serving.Replicating)
        {
            await rotation.CommitAsync(CurrentRecord(HoldsCheckpoint), taken: null);
        }
    }

    private bool ExpectsFailover => checkedAt is { } at && (checkedEpoch == Epoch || time.GetElapsedTime(at) < KeepCheckpointFor);

    /// <summary>Buffers on a disk return wrong data after a failed writeback, and only a flush reveals that.</summary>
    private async Task DropCheckpointIfLostAsync()
    {
        if (serving == Serving.Replicating && HoldsCheckpoint && !await epochs.TryFlushAsync(buffers!.Pair))
        {
            await DropLostCheckpointAsync();
        }
    }

    private async Task DropLostCheckpointAsync()
    {
        buffers?.IsLost = true;
        errors.Report(ReplicationError.Backup, BlockStatus.IoError, LostCheckpoint);
        await TryDropCheckpointAsync(isLost: true);
    }

    /// <summary>Called when a primary attaches. If that happens long after the check, the failover was abandoned.</summary>
    private async Task ForgetOldCheckAsync()
    {
        using Scope locked = await recording.LockAsync();
        if (checkedAt is { } at && time.GetElapsedTime(at) >= KeepCheckpointFor)
        {
            checkedAt = null;
        }
    }

    private async ValueTask StopHeldAsync(Term term, bool failover, RecoveryPoint recoveryPoint)
    {
        bool commits = failover && recoveryPoint == RecoveryPoint.LastCheckpoint;
        ReplicationState next = ReplicationTransitions.Next(
            State,
            commits ? ReplicationEvent.FailoverWithCommit : failover ? ReplicationEvent.FailoverAtOnce : ReplicationEvent.Stop);
        if (IsOver)
        {
            RefuseNewTerm(term);
            return;
        }

        follower?.End("replication was stopped without it");

        // Drain first, because a write in flight may still drop the checkpoint.
        await gate.DrainAsync();
        Tasks.ThrowIfStopped();
        if (commits)
        {
            await DropCheckpointIfLostAsync();
        }

        if (PromotionRefusal(commits) is { } refusal)
        {
            throw new ReplicationException(ReplicationFault.WrongState, refusal.Message) { CopyFault = refusal };
        }

        if (!failover)
        {
            await SwapForCheckpointAsync();
        }

        Tasks.Assert(rotation.Stored.Epoch == Epoch, "replication ends in the stored epoch");
        Tasks.Assert(commits || Follower is null, "a promotion for a follower serves its view");
        endedUnder = term;
        if (commits)
        {
            // A commit that restarts reads the bitmaps from the buffers. It must find no grain that a guest wrote to the disk only.
            CheckpointBuffers kept = buffers!;
            Tasks.Assert(!kept.IsLost, "buffers that failed a flush are never committed");
            await (kept.HasFailedWrite ? kept.ReadBitmapsAsync() : ValueTask.CompletedTask);

            // A partly resynced disk must still count as inconsistent, so BeginCommitAsync changes its lineage.
            await (IsPartlyResynced ? default : RollBackLineageAsync(kept));
            await rotation.CommitAsync(new EpochRecord(Epoch, EpochPhase.Committing), taken: null);
            await BeginCommitAsync(kept);
            return;
        }

        await rotation.CommitAsync(new EpochRecord(Epoch, EpochPhase.Done), taken: null);
        Promote(next);
    }

    /// <param name="fromBuffers">True for LastCheckpoint, whose content a resync does not change.</param>
    private CopyFault? PromotionRefusal(bool fromBuffers)
    {
        // Started for a resync, but no primary has written yet: the disk still holds what it held.
        bool isUntouched = awaitsAnnouncement && IsConsistent;
        bool isMixed = (isResyncTarget || IsPartlyResynced) && !isUntouched;
        return isMixed && !(fromBuffers && HoldsCheckpoint)
            ? new("the secondary cannot be promoted while it is being resynced"
                + (HoldsCheckpoint ? "; LastCheckpoint restores its content from before the resync" : string.Empty))
            : fromBuffers && !HoldsCheckpoint ? CopyFault.NoCheckpoint
            : null;
    }

    /// <summary>The commit changes these grains, and no other replica's map has them.</summary>
    private ValueTask RollBackLineageAsync(CheckpointBuffers kept) =>
        lineage.RollBackAsync(kept.Copied.SetRanges().Concat(kept.Written.SetRanges()));

    private async ValueTask BeginCommitAsync(CheckpointBuffers buffered)
    {
        Tasks.Assert(rotation.Stored == new EpochRecord(buffered.Pair.Epoch, EpochPhase.Committing), "a commit is stored before it writes");

        // This makes a partly resynced disk count as consistent. That is safe only now that a restart would repeat the commit.
        await (IsPartlyResynced ? RollBackLineageAsync(buffered) : default);
        Tasks.Assert(!IsPartlyResynced, "the lineage ends a resync before the commit undoes it");
        failoverCommit = new FailoverCommit(disk, buffered, view, errors, time);
        serving = Serving.Committing;
        Enter(ReplicationState.Failover);
        buffered.Ended.TrySetResult();
        CommitCompletion = Task.Run(CommitOrCrashAsync);
    }

    private async Task<bool> CommitOrCrashAsync()
    {
        try
        {
            return await CommitAsync();
        }
        catch (Exception e) when (OwnedTasks.IsBug(e) || Tasks.Crash is not null)
        {
            Tasks.Fail(e);
            failoverCommit?.End(BlockStatus.Shutdown);
            return false;
        }
    }

    /// <summary>Retries the commit until it succeeds. No resync can complete before, because it needs a flush of this disk.</summary>
    /// <returns>False if the replica is closed first. The epoch record still says Committing, so the next process starts over.</returns>
    private async Task<bool> CommitAsync()
    {
        FailoverCommit commit = failoverCommit!;
        for (TimeSpan pause = CommitPauses.First; await commit.RunAsync(closing.Token) is { } copied; pause = CommitPauses.After(pause))
        {
            if (await EndCommitAsync(commit, copied))
            {
                return true;
            }

            await Task.Delay(pause, time, closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (closing.IsCancellationRequested)
            {
                break;
            }

            commit.Retry();
            Enter(ReplicationTransitions.Next(State, ReplicationEvent.CommitRepeated));
        }

        return false;
    }

    private async Task<bool> EndCommitAsync(FailoverCommit commit, bool copied)
    {
        using Scope locked = await calls.LockAsync();
        using Scope paused = gate.HoldScope();
        await gate.DrainAsync();
        Tasks.ThrowIfStopped();
        if (copied && await commit.TryRecordAsync(rotation, Epoch) && await StoreCommittedAsync())
        {
            Promote(ReplicationTransitions.Next(State, ReplicationEvent.CommitDone));
            commit.End(BlockStatus.Ok);
            return true;
        }

        commit.End(commit.Failure);
        Enter(ReplicationTransitions.Next(State, ReplicationEvent.CommitFailed));
        return false;
    }

    /// <summary>Retries while the guest waits, because the epoch record may be in memory only. False if the replica closes.</summary>
    private async Task<bool> StoreCommittedAsync()
    {
        do
        {
            try
            {
                await storeCommitted();
                return true;
            }
            catch (IOException e)
            {
                errors.Report(ReplicationError.FailoverCommit, BlockStatus.IoError, $"storing the end of the commit: {e.Message}");
                await Task.Delay(CommitPauses.First, time, closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        while (!closing.IsCancellationRequested);
        return false;
    }

    /// <summary>Switches to serving the secondary disk only. The caller holds the gate.</summary>
    private void Promote(ReplicationState next)
    {
        Tasks.Assert(rotation.Stored.Phase == EpochPhase.Done, "a promotion is stored before the buffers are deleted");
        Tasks.Assert(!IsPartlyResynced, "a partly resynced disk is never promoted");
        serving = Serving.Promoted;
        (Epoch, HoldsCheckpoint) = (0, false);
        failoverCommit = null;
        DropBuffers();
        Enter(next);
    }
}
