using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Promotes the secondary. For LatestWrite it serves its disk. For LastCheckpoint it serves the buffers over the disk, and commits them
/// into the disk in the background.
/// </summary>
public sealed partial class SecondaryReplica
{
    /// <summary>Between two attempts to commit: doubles from the first to the last. Each attempt copies the whole buffer again, and a disk that was
    /// full or disconnected is rarely back within less.</summary>
    private static readonly TimeSpan FirstCommitPause = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan LongestCommitPause = TimeSpan.FromSeconds(30);

    private FailoverCommit? failoverCommit;

    /// <summary>The promoted disk. Refuses with Shutdown until Stop(failover), then serves. Disposing it does nothing.</summary>
    public IBlockDevice PromotedDisk { get; }

    /// <summary>The end of the background commit of a failover: true if the state is Done, false if the replica was closed before.</summary>
    public Task<bool> CommitCompletion { get; private set; } = Task.FromResult(true);

    /// <summary>Why it cannot be promoted to this recovery point now; null: it can.</summary>
    public string? PromotionRefusal(RecoveryPoint recoveryPoint) => PromotionRefusal(recoveryPoint == RecoveryPoint.LastCheckpoint);

    /// <summary>Failover: serves what <paramref name="recoveryPoint"/> says, at once. Otherwise: a last checkpoint, then done.</summary>
    /// <exception cref="ReplicationException">the disk is being filled, or there is no last checkpoint.</exception>
    public async ValueTask StopAsync(Term term, bool failover, RecoveryPoint recoveryPoint)
    {
        // From here on the old primary's forwards are refused, whatever becomes of the rest.
        await terms.AcceptAsync(term);
        gate.Hold();
        try
        {
            await calls.WaitAsync(CancellationToken.None);
            try
            {
                await StopHeldAsync(term, failover, recoveryPoint);
            }
            finally
            {
                calls.Release();
            }
        }
        finally
        {
            gate.Release();
        }
    }

    /// <summary>Before it is closed: a commit that is not over by then is left to the next process. Flushes that wait for it get Shutdown.</summary>
    public void EndCommit(TimeSpan after) => closing.CancelAfter(after);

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

        if (PromotionRefusal(commits) is { } refusal)
        {
            throw new ReplicationException(ReplicationFault.WrongState, refusal);
        }

        if (!failover)
        {
            await SwapForCheckpointAsync();
        }

        await gate.DrainAsync();
        endedUnder = term;
        if (commits)
        {
            // The commit changes these grains, and no other replica's map has them.
            CheckpointBuffers kept = buffers!;
            await (lineage?.RollBackAsync(kept.Copied.SetRanges().Concat(kept.Written.SetRanges())) ?? ValueTask.CompletedTask);
            await rotation.CommitAsync(new EpochRecord(Epoch, EpochPhase.Committing), taken: null);
            BeginCommit(buffers!);
            return;
        }

        await rotation.CommitAsync(new EpochRecord(Epoch, EpochPhase.Done), taken: null);
        Promote(next);
    }

    /// <summary>Why this copy must not be promoted now: the disk holds parts of two moments, or the buffers keep no checkpoint. Null: it may.</summary>
    /// <param name="fromBuffers">To what the buffers keep (LastCheckpoint), which a resync leaves as it was.</param>
    private string? PromotionRefusal(bool fromBuffers)
    {
        // Started for a resync, but no primary has written yet: the disk still holds what it held.
        bool isUntouched = awaitsAnnouncement && IsConsistent;
        return (isResyncTarget || IsPartlyResynced) && !isUntouched && !(fromBuffers && HoldsCheckpoint)
            ? "the secondary disk is being filled: it must not be promoted"
                + (HoldsCheckpoint ? "; LastCheckpoint gives back what it held before" : string.Empty)
            : fromBuffers && !HoldsCheckpoint
                ? "it holds no last checkpoint; LatestWrite is what its disk holds"
            : null;
    }

    private void BeginCommit(CheckpointBuffers buffered)
    {
        failoverCommit = new FailoverCommit(disk, buffered, view, errors);
        serving = Serving.Committing;
        Enter(ReplicationState.Failover);
        buffered.Ended.TrySetResult();
        CommitCompletion = Task.Run(CommitAsync);
    }

    /// <summary>Repeats a commit that failed until it succeeds. No second copy can be completed before, because that needs a flush of this disk.</summary>
    /// <returns>False if the replica is closed before that. The record still says Committing, and the next process commits from the start.</returns>
    private async Task<bool> CommitAsync()
    {
        FailoverCommit commit = failoverCommit!;
        for (TimeSpan pause = FirstCommitPause; await commit.RunAsync(closing.Token) is { } copied; pause = Longer(pause))
        {
            if (await EndCommitAsync(commit, copied))
            {
                return true;
            }

            await Task.Delay(pause, time, closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            commit.Retry();
            Enter(ReplicationTransitions.Next(State, ReplicationEvent.CommitRepeated));
        }

        return false;
    }

    /// <param name="commit">It has ended.</param>
    /// <param name="copied">It has copied everything.</param>
    private async Task<bool> EndCommitAsync(FailoverCommit commit, bool copied)
    {
        await calls.WaitAsync(CancellationToken.None);
        gate.Hold();
        try
        {
            await gate.DrainAsync();
            if (copied && await commit.TryRecordAsync(rotation, Epoch))
            {
                Promote(ReplicationTransitions.Next(State, ReplicationEvent.CommitDone));
                commit.End(BlockStatus.Ok);
                return true;
            }

            commit.End(BlockStatus.IoError);
            Enter(ReplicationTransitions.Next(State, ReplicationEvent.CommitFailed));
            return false;
        }
        finally
        {
            gate.Release();
            calls.Release();
        }
    }

    private static TimeSpan Longer(TimeSpan pause) => pause + pause < LongestCommitPause ? pause + pause : LongestCommitPause;

    /// <summary>With the gate held: the secondary disk alone is served from here on.</summary>
    private void Promote(ReplicationState next)
    {
        CheckpointBuffers? old = buffers;
        serving = Serving.Promoted;
        HoldsCheckpoint = false;
        buffers = null;
        failoverCommit = null;
        old?.Ended.TrySetResult();
        rotation.Drop(old);
        Enter(next);
    }
}
