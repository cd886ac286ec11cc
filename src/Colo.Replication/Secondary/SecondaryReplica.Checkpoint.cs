namespace Colo.Replication;

public sealed partial class SecondaryReplica
{
    private const long NoWrite = long.MinValue;

    private long firstWriteAt = NoWrite;
    private long primaryLastSeenAt;

    /// <summary>Serializes the writes of the epoch record by requests. Every other writer has drained the gate.</summary>
    private readonly SemaphoreSlim recording = new(1);

    /// <summary>The open epoch, or 0 before the first start.</summary>
    public long Epoch { get; private set; }

    /// <summary>
    /// The buffers over the disk give the last checkpoint, or during a resync the content from before it. If false, nothing is copied
    /// before a write.
    /// </summary>
    public bool HoldsCheckpoint { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>
    /// True if the secondary preserves the last checkpoint by copy-before-write. If false, there are no buffers and only LatestWrite is
    /// possible. A resync preserves the older content either way. A change applies at the next checkpoint or start.
    /// </summary>
    public bool KeepsCheckpoint { get; set; }

    public CheckpointReport? LastCheckpoint { get; private set; }

    /// <summary>The number that the primary gave the last checkpoint, or 0. A primary that was reopened continues from it.</summary>
    public long CheckpointSequence { get; set; }

    /// <summary>The age of the oldest write that a failover to the checkpoint would discard, when the primary was last seen.</summary>
    public TimeSpan UncheckpointedFor => !isResyncTarget && Volatile.Read(ref firstWriteAt) is not NoWrite and var first
        ? time.GetElapsedTime(first, Volatile.Read(ref primaryLastSeenAt))
        : TimeSpan.Zero;

    public long BufferedBytes => buffers?.AllocatedBytes ?? 0;

    /// <summary>
    /// Empties both buffers, so that the secondary VM sees the secondary disk. The checkpoint contains exactly the forwards made before
    /// this call.
    /// </summary>
    /// <exception cref="ReplicationException"><see cref="ReplicationFault.CheckpointFailed"/> if a write of the epoch failed or the buffers
    /// could not be emptied. The epoch stays open.</exception>
    public ValueTask<CheckpointReport> CheckpointAsync(Term term)
    {
        terms.Refuse(term);
        return CheckpointAsync(term, caller: null);
    }

    /// <summary>Lets the writes since the checkpoint age while the guest is idle.</summary>
    public void NotePrimaryAlive() => Volatile.Write(ref primaryLastSeenAt, time.GetTimestamp());

    /// <summary>Continues <see cref="UncheckpointedFor"/> after a reopen. Call it before a primary can connect.</summary>
    internal void ResumeCheckpointAge(CheckpointAge? stored)
    {
        if (HoldsCheckpoint && buffers!.Copied.CountSet > 0)
        {
            NotePrimaryAlive();
            firstWriteAt = primaryLastSeenAt - ((stored?.Epoch == Epoch ? stored.Seconds : 0) * time.TimestampFrequency);
        }
    }

    private EpochPhase PhaseInSync => NeedsBuffers ? EpochPhase.Replicating : EpochPhase.Viewless;

    private bool NeedsBuffers => KeepsCheckpoint || Follower is not null;

    /// <param name="caller">Null for the primary.</param>
    internal async ValueTask<CheckpointReport> CheckpointAsync(Term term, Follower? caller)
    {
        // Hold the gate before the first await, so that every later request waits.
        using Scope paused = gate.HoldScope();
        long begun = time.GetTimestamp();
        await terms.AcceptAsync(term);
        using Scope locked = await calls.LockAsync();
        if (Follower != caller || caller is { State: not FollowerState.Following })
        {
            throw new ReplicationException(ReplicationFault.WrongState, caller is null ? FollowedRefusal : "the VM no longer follows");
        }

        ReplicationTransitions.Next(State, ReplicationEvent.Checkpoint);
        if (IsOver)
        {
            RefuseNewTerm(term);
            return LastCheckpoint ?? new(Epoch, TimeSpan.Zero, TimeSpan.Zero, time.GetUtcNow());
        }

        long closed = await SwapForCheckpointAsync();
        TimeSpan pause = time.GetElapsedTime(begun);
        LastCheckpoint = new(closed, pause, pause, time.GetUtcNow());
        observer.Checkpointed(LastCheckpoint);
        return LastCheckpoint;
    }

    private async ValueTask<long> SwapForCheckpointAsync()
    {
        await gate.DrainAsync();
        Tasks.ThrowIfStopped();
        if (Volatile.Read(ref forwardFailure) is { } failure)
        {
            throw new ReplicationException(
                ReplicationFault.CheckpointFailed,
                $"epoch {Epoch} cannot be closed: one of its writes was not applied ({failure})",
                failure);
        }

        long closed = Epoch;
        LatchedError? before = errors.First;
        try
        {
            bool endsResync = IsPartlyResynced;

            // This must precede the swap, which drops the older content.
            await CompleteResyncAsync();
            await SwapAsync(PhaseInSync, endsResync);
        }
        catch (ReplicationException e) when (e.Fault != ReplicationFault.CheckpointFailed)
        {
            throw new ReplicationException(
                ReplicationFault.CheckpointFailed, $"epoch {closed} cannot be closed: {e.Message}", e.Error, e);
        }

        Tasks.Assert(!IsResyncing, "the secondary has the new generation before it confirms a checkpoint");
        errors.ClearIf(before);
        return closed;
    }

    /// <summary>Begins the next epoch. The cost does not depend on what the old buffers hold.</summary>
    /// <remarks>A resync never fails for lack of buffers. It keeps no older content then, or ends without a checkpoint.</remarks>
    private async ValueTask SwapAsync(EpochPhase phase, bool endsResync = false)
    {
        using Scope paused = gate.HoldScope();
        await gate.DrainAsync();
        AssertMayBegin(phase);
        if (!HoldsCheckpoint)
        {
            // The buffers of a dropped checkpoint may take the space that the new ones need.
            DropBuffers();
        }

        EpochRecord record = new(rotation.NextEpoch, phase);
        CheckpointBuffers? fresh = null;
        try
        {
            fresh = record.HasBuffers ? await rotation.TakeAsync() : null;
        }
        catch (ReplicationException e) when (e.Fault == ReplicationFault.Failed && (endsResync || phase == EpochPhase.FillingOverOlder))
        {
            record = record with { Phase = endsResync ? EpochPhase.Viewless : EpochPhase.Filling };
        }

        Tasks.Assert(fresh is null || fresh.Pair.Epoch == record.Epoch, "an epoch has its own buffers");
        Tasks.Assert(fresh is null or { Copied.CountSet: 0, Written.CountSet: 0 }, "an epoch begins with empty buffers");
        try
        {
            await rotation.CommitAsync(record, fresh);
        }
        catch (ReplicationException) when (serving == Serving.Replicating)
        {
            // A restart must not find the checkpoint that is rejected here.
            await TryConfirmRecordAsync();
            throw;
        }

        BeginEpoch(record, fresh);
    }

    private void AssertMayBegin(EpochPhase phase)
    {
        bool isCheckpoint = phase == EpochPhase.Replicating;
        Tasks.ThrowIfStopped();
        Tasks.Assert(serving is Serving.Nothing or Serving.Replicating, "no epoch begins after a failover");
        Tasks.Assert(rotation.NextEpoch > Epoch, "the number of an epoch is never used again");
        Tasks.Assert(!(isCheckpoint && IsPartlyResynced), "a partly resynced disk is not a checkpoint");
        Tasks.Assert(isCheckpoint || Follower is not { State: FollowerState.Following }, "a follower ends before it loses its view");
    }

    private void NoteWriteAfterCheckpoint()
    {
        long now = time.GetTimestamp();
        Volatile.Write(ref primaryLastSeenAt, now);
        Interlocked.CompareExchange(ref firstWriteAt, now, NoWrite);
    }

    private void BeginEpoch(EpochRecord record, CheckpointBuffers? fresh)
    {
        Volatile.Write(ref firstWriteAt, NoWrite);
        DropBuffers();
        (buffers, Epoch, HoldsCheckpoint) = (fresh, record.Epoch, record.HasBuffers);
        isResyncTarget = record.IsResync;
        ForgetForwardFailure();
        ranOutOfSpace = false;
        serving = Serving.Replicating;
        if (NeedsBuffers)
        {
            rotation.Prepare();
        }
    }

    /// <summary>The caller has drained the gate.</summary>
    private void DropBuffers()
    {
        CheckpointBuffers? old = buffers;
        buffers = null;
        old?.Ended.TrySetResult();
        rotation.Drop(old);
    }

    /// <summary>
    /// Stores the current record again if a failed write has left it in doubt. After false, nothing may be written, because a restart
    /// could take the wrong buffers for the last checkpoint.
    /// </summary>
    private async ValueTask<bool> TryConfirmRecordAsync()
    {
        using Scope locked = await recording.LockAsync();
        return !rotation.IsRecordInDoubt || await rotation.TryCommitAsync(CurrentRecord(HoldsCheckpoint));
    }

    /// <summary>
    /// Drops the last checkpoint, or the content from before a resync, and records that before anything more is overwritten. Other
    /// requests may still use the buffers, so the next swap deletes them.
    /// </summary>
    /// <param name="isLost">The checkpoint is unusable, even if a failover expects it or the drop cannot be recorded.</param>
    private async ValueTask<bool> TryDropCheckpointAsync(bool isLost = false)
    {
        using Scope locked = await recording.LockAsync();
        if (HoldsCheckpoint && (ExpectsFailover || Follower is { State: not FollowerState.Following }) && !isLost)
        {
            return false;
        }

        bool isRecorded = (!HoldsCheckpoint && !rotation.IsRecordInDoubt)
            || await rotation.TryCommitAsync(CurrentRecord(hasBuffers: false));
        if (HoldsCheckpoint && (isRecorded || isLost))
        {
            HoldsCheckpoint = false;
            follower?.End(isLost ? "its buffer failed" : "its buffer is full");
            if (isResyncTarget)
            {
                ranOutOfSpace = true;
            }
            else
            {
                observer.CheckpointWanted(CheckpointReason.BufferFull);
            }
        }

        return isRecorded;
    }

    private EpochRecord CurrentRecord(bool hasBuffers) => new(
        Epoch,
        isResyncTarget
            ? hasBuffers ? EpochPhase.FillingOverOlder : EpochPhase.Filling
            : hasBuffers ? EpochPhase.Replicating : EpochPhase.Viewless);
}
