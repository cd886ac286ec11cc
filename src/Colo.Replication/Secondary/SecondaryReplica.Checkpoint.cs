namespace Colo.Replication;

/// <summary>A checkpoint replaces the checkpoint buffers with empty ones and so begins the next epoch.</summary>
public sealed partial class SecondaryReplica
{
    /// <summary>The open epoch; 0 before the first start.</summary>
    public long Epoch => buffers?.Pair.Epoch ?? 0;

    /// <summary>There is a last checkpoint to see and to fail over to; while it is being filled, the content from before.</summary>
    public bool HoldsCheckpoint { get; private set; }

    /// <summary>The content of the last checkpoint is kept while the primary writes: the old content of a block is saved before its first overwrite.
    /// False: the volume only ever fails over to the latest write, so nothing is saved and the buffer stays empty. A resync keeps the older
    /// content in both cases. A change takes effect with the next checkpoint or start.</summary>
    public bool KeepsCheckpoint { get; set; }

    public CheckpointReport? LastCheckpoint { get; private set; }

    /// <summary>What hidden and active disk take now.</summary>
    public long BufferedBytes => buffers?.AllocatedBytes ?? 0;

    /// <summary>Drops both buffers at once: what the VM sees is now the secondary disk. Every forward called before belongs to the epoch
    /// that this closes, every one called after to the next.</summary>
    /// <exception cref="ReplicationException"><see cref="ReplicationFault.CheckpointFailed"/>: a write of the epoch was not applied, or
    /// the buffers could not be emptied; the epoch stays open.</exception>
    public ValueTask<CheckpointReport> CheckpointAsync(Term term)
    {
        terms.Refuse(term);

        // Before anything is awaited: what is called after this call must find the gate closed.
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

    /// <summary>Closes the open epoch; its number.</summary>
    private async ValueTask<long> SwapForCheckpointAsync()
    {
        await gate.DrainAsync();
        if (ForwardFailure is { } failure)
        {
            throw new ReplicationException(
                ReplicationFault.CheckpointFailed, $"epoch {Epoch} cannot be closed: a write of it was not applied; {failure}", failure);
        }

        long closed = Epoch;
        LatchedError? before = errors.First;
        try
        {
            // Before the swap, which gives the older content up.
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

    /// <summary>From one pair of buffers to the next: one small commit, whatever the old pair holds.</summary>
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

    /// <summary>The buffer is at its limit, or others have filled its medium. The volume goes without a last checkpoint until the next one, which is
    /// taken at once. It does not lose its secondary for that.</summary>
    private async ValueTask<bool> TryDropCheckpointAsync()
    {
        await calls.WaitAsync(CancellationToken.None);
        try
        {
            if (!HoldsCheckpoint || State != ReplicationState.Running)
            {
                return true;
            }

            if (!await rotation.TryCommitAsync(new EpochRecord(Epoch, EpochPhase.Viewless)))
            {
                return false;
            }

            HoldsCheckpoint = false;
            observer.CheckpointWanted(CheckpointReason.BufferFull);
            return true;
        }
        finally
        {
            calls.Release();
        }
    }
}
