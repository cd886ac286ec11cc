namespace Colo.Replication;

public sealed partial class SecondaryReplica
{
    private readonly SemaphoreSlim dropping = new(1);

    /// <summary>The open epoch; 0 before the first start.</summary>
    public long Epoch => buffers?.Pair.Epoch ?? 0;

    /// <summary>
    /// The buffers over the disk give the last checkpoint, or during a resync the content from before it. If false, nothing is copied
    /// before a write.
    /// </summary>
    public bool HoldsCheckpoint { get; private set; }

    /// <summary>
    /// True if the secondary preserves the last checkpoint by copy-before-write. If false, the buffers stay empty and only LatestWrite is
    /// possible. A resync preserves the older content either way. A change applies at the next checkpoint or start.
    /// </summary>
    public bool KeepsCheckpoint { get; set; }

    public CheckpointReport? LastCheckpoint { get; private set; }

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

        // Hold the gate before the first await, so that every later request waits.
        gate.Hold();
        return CheckpointHeldAsync(term);
    }

    private EpochPhase PhaseInSync => KeepsCheckpoint ? EpochPhase.Replicating : EpochPhase.Viewless;

    private async ValueTask<CheckpointReport> CheckpointHeldAsync(Term term)
    {
        long begun = time.GetTimestamp();
        bool isHeld = true;
        try
        {
            await terms.AcceptAsync(term);
            await calls.WaitAsync(CancellationToken.None);
            try
            {
                ReplicationTransitions.Next(State, ReplicationEvent.Checkpoint);
                if (IsOver)
                {
                    RefuseNewTerm(term);
                    return LastCheckpoint ?? new(Epoch, TimeSpan.Zero, TimeSpan.Zero, time.GetUtcNow());
                }

                long closed = await SwapForCheckpointAsync();
                gate.Release();
                isHeld = false;
                TimeSpan pause = time.GetElapsedTime(begun);
                LastCheckpoint = new(closed, pause, pause, time.GetUtcNow());
                observer.Checkpointed(LastCheckpoint);
                return LastCheckpoint;
            }
            finally
            {
                calls.Release();
            }
        }
        finally
        {
            if (isHeld)
            {
                gate.Release();
            }
        }
    }

    private async ValueTask<long> SwapForCheckpointAsync()
    {
        await gate.DrainAsync();
        if (ForwardFailure is { } failure)
        {
            throw new ReplicationException(
                ReplicationFault.CheckpointFailed,
                $"epoch {Epoch} cannot be closed: one of its writes was not applied; {failure}",
                failure);
        }

        long closed = Epoch;
        LatchedError? before = errors.First;
        try
        {
            // This must precede the swap, which drops the older content.
            await CompleteResyncAsync();
            await SwapAsync(await rotation.TakeAsync(), PhaseInSync);
        }
        catch (ReplicationException e) when (e.Fault != ReplicationFault.CheckpointFailed)
        {
            throw new ReplicationException(
                ReplicationFault.CheckpointFailed, $"epoch {closed} cannot be closed: {e.Message}", e.Error, e);
        }

        errors.ClearIf(before);
        return closed;
    }

    /// <summary>Switches to new buffers. The cost does not depend on what the old ones hold.</summary>
    private async ValueTask SwapAsync(CheckpointBuffers fresh, EpochPhase phase)
    {
        gate.Hold();
        try
        {
            await gate.DrainAsync();
            await rotation.CommitAsync(new EpochRecord(fresh.Pair.Epoch, phase), fresh);
            CheckpointBuffers? old = buffers;
            buffers = fresh;
            isResyncTarget = phase is EpochPhase.Filling or EpochPhase.FillingOverOlder;
            HoldsCheckpoint = phase is EpochPhase.Replicating or EpochPhase.FillingOverOlder;
            ForgetForwardFailure();
            ranOutOfSpace = false;
            serving = Serving.Replicating;
            old?.Ended.TrySetResult();
            rotation.DropAndPrepare(old, fresh.Pair.Epoch + 1);
        }
        finally
        {
            gate.Release();
        }
    }

    /// <summary>
    /// Drops the last checkpoint, or the content from before a resync, and records that before anything more is overwritten. The caller is
    /// inside the gate, which excludes every other change of the epoch record.
    /// </summary>
    private async ValueTask<bool> TryDropCheckpointAsync()
    {
        await dropping.WaitAsync(CancellationToken.None);
        try
        {
            if (!HoldsCheckpoint)
            {
                return true;
            }

            if (!await rotation.TryCommitAsync(new EpochRecord(Epoch, isResyncTarget ? EpochPhase.Filling : EpochPhase.Viewless)))
            {
                return false;
            }

            HoldsCheckpoint = false;
            if (isResyncTarget)
            {
                ranOutOfSpace = true;
            }
            else
            {
                observer.CheckpointWanted(CheckpointReason.BufferFull);
            }

            return true;
        }
        finally
        {
            dropping.Release();
        }
    }
}
