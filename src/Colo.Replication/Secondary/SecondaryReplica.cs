using Colo.Blocks;

namespace Colo.Replication;

/// <summary>
/// Applies the primary's writes, keeps the last checkpoint, and serves after a failover. The class has one file per concern. Start with
/// Forwards.
/// </summary>
public sealed partial class SecondaryReplica : IAsyncDisposable
{
    private readonly IBlockDevice disk;
    private readonly BufferPolicy policy;
    private readonly ReplicaLineage lineage;
    private readonly IEpochStore epochs;
    private readonly BufferRotation rotation;
    private readonly TermGuard terms;
    private readonly TimeProvider time;
    private readonly ResyncThrottle throttle;
    private readonly IReplicationObserver observer;
    private readonly ErrorLatch errors;
    private readonly CopyBeforeWrite copyBeforeWrite;
    private readonly ActiveDisk view;
    private readonly CancellationTokenSource closing;

    /// <summary>Serializes start, announcement, checkpoint and stop.</summary>
    private readonly SemaphoreSlim calls = new(1);

    /// <summary>Requests pass through this gate. The two fields below change only while it is held and drained.</summary>
    private readonly RequestGate gate = new();
    private volatile CheckpointBuffers? buffers;
    private volatile Serving serving;

    private Term endedUnder;
    private int state;

    private SecondaryReplica(
        SecondaryReplicaOptions options, SecondaryStores stores, TermGuard terms, TimeProvider time, IReplicationObserver observer)
    {
        (disk, epochs, _, lineage) = stores;
        (this.terms, this.time, this.observer) = (terms, time, observer);
        closing = new CancellationTokenSource(Timeout.InfiniteTimeSpan, time);
        errors = new ErrorLatch(time, observer);
        policy = options.Buffer;
        (storeCommitted, beforeOverwrite) = (options.StoreCommittedAsync, options.BeforeOverwriteAsync);
        Tasks = new OwnedTasks(observer);
        Tasks.OnCrash(() => _ = closing.CancelAsync());
        lineage.Bugs.OnBug(Tasks.Fail);
        (disk as LayeredDisk)?.Bugs.OnBug(Tasks.Fail);
        copyBeforeWrite = new CopyBeforeWrite(disk, policy, errors, Tasks, observer);
        view = new ActiveDisk(disk, errors);
        throttle = new(() => Pool?.Requests ?? 0, new(bytesPerSecond: 0), time);
        rotation = new BufferRotation(epochs, disk.LengthBytes, errors, Tasks, DropCheckpointOfAsync, time);
        KeepsCheckpoint = options.KeepsCheckpoint;
        SecondaryVmDisk = new VmDevice(this, viewer: null);
        PromotedDisk = new PromotedDevice(this);
    }

    private enum Serving
    {
        Nothing,

        Replicating,

        Committing,

        Promoted,
    }

    public Term Term => terms.Seen;

    public ReplicationState State => (ReplicationState)Volatile.Read(ref state);

    public LatchedError? FirstError => errors.First;

    internal OwnedTasks Tasks { get; }

    /// <summary>Opens the secondary with the buffers that a previous process left. An interrupted failover commit restarts.</summary>
    /// <exception cref="StaleTermException">This node has seen a higher term.</exception>
    /// <exception cref="ReplicationException">The buffers of an interrupted failover are gone.</exception>
    public static async ValueTask<SecondaryReplica> OpenAsync(
        SecondaryReplicaOptions options, SecondaryStores stores, Term term, TimeProvider time, IReplicationObserver? observer = null)
    {
        TermGuard guard = await TermGuard.OpenAsync(stores.Terms);
        await guard.AcceptAsync(term);
        SecondaryReplica replica = new(options, stores, guard, time, observer ?? NullObserver.Instance);
        try
        {
            await replica.AdoptAsync();
            return replica;
        }
        catch
        {
            await replica.DisposeAsync();
            throw;
        }
    }

    /// <summary>Empties both buffers and starts copy-before-write.</summary>
    /// <param name="term">The term of the primary that will connect.</param>
    /// <param name="filling">A resync follows. If the disk is consistent and there is space, the buffers preserve its content until the
    /// first checkpoint.</param>
    public async ValueTask StartAsync(Term term, bool filling)
    {
        await terms.AcceptAsync(term);
        using Scope locked = await calls.LockAsync();
        ReplicationState next = ReplicationTransitions.Next(State, filling ? ReplicationEvent.Rebuild : ReplicationEvent.Start);
        if (IsOver)
        {
            RefuseNewTerm(term);
            return;
        }

        follower?.End("the secondary was started again");
        LatchedError? before = errors.First;
        // A disk that a primary has written to is somewhere within an epoch, which is not a checkpoint.
        EpochPhase phase = (IsConsistent, filling || IsPartlyResynced) switch
        {
            (true, true) => EpochPhase.FillingOverOlder,
            (true, false) => EpochPhase.Viewless,
            (false, true) => EpochPhase.Filling,
            (false, false) => PhaseInSync,
        };
        if (phase == EpochPhase.Replicating)
        {
            await rotation.RequireEmptiableAsync(await rotation.TakeAsync());
        }

        await SwapAsync(phase);
        awaitsAnnouncement = true;
        errors.ClearIf(before);
        Enter(next);
    }

    public LatchedError? GetError(Term term)
    {
        terms.Refuse(term);
        return errors.First;
    }

    public async ValueTask DisposeAsync()
    {
        await closing.CancelAsync();
        await CommitCompletion;
        await calls.WaitAsync(CancellationToken.None); // A checkpoint that is running removes files and makes others.
        follower?.Abort("the secondary was closed");
        gate.Hold();
        await gate.DrainAsync();

        // After a clean close, the next open trusts the buffers even if the pool has lost its cache meanwhile.
        await (epochs.IsInPool ? DropCheckpointIfLostAsync() : Task.CompletedTask);
        serving = Serving.Nothing;
        buffers?.Ended.TrySetResult();
        gate.Release();
        await rotation.DisposeAsync(buffers);
        calls.Release();
    }

    private bool IsOver => State is ReplicationState.Failover or ReplicationState.FailoverFailed or ReplicationState.Done;

    private async ValueTask AdoptAsync()
    {
        (EpochRecord record, CheckpointBuffers? adopted) = await rotation.OpenAsync();
        endedUnder = terms.Seen;
        switch (record.Phase)
        {
            case EpochPhase.Replicating or EpochPhase.FillingOverOlder when adopted is not null:
                BeginEpoch(record, adopted);
                Enter(ReplicationState.Running);
                break;
            case EpochPhase.Replicating or EpochPhase.Viewless:
                // Without buffers the disk still holds every flushed write.
                EpochRecord viewless = record with { Phase = EpochPhase.Viewless };
                if (record != viewless)
                {
                    errors.Report(ReplicationError.Backup, BlockStatus.IoError, LostCheckpoint);
                    await rotation.CommitAsync(viewless, taken: null);
                }

                BeginEpoch(viewless, fresh: null);
                Enter(ReplicationState.Running);
                break;
            case EpochPhase.Committing when adopted is not null:
                (buffers, Epoch, HoldsCheckpoint) = (adopted, record.Epoch, true);
                await BeginCommitAsync(adopted);
                break;
            case EpochPhase.Committing:
                throw new ReplicationException(
                    ReplicationFault.Failed,
                    "a failover was interrupted and its buffers are gone: the disk holds parts of two epochs");
            case EpochPhase.Done:
                serving = Serving.Promoted;
                Enter(ReplicationState.Done);
                break;
        }
    }

    private void RefuseNewTerm(Term term)
    {
        if (term > endedUnder)
        {
            throw new ReplicationException(
                ReplicationFault.WrongState,
                $"this replica ended its replication under {endedUnder}. Prepare it in its new role for {term}");
        }
    }

    private void Enter(ReplicationState next)
    {
        Volatile.Write(ref state, (int)next);
        observer.StateChanged(next);
    }
}
