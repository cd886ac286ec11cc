using Colo.Blocks;

namespace Colo.Replication;

public enum ServeState
{
    /// <summary>Holds all I/O until the arbiter has confirmed the term.</summary>
    Confirming,

    /// <summary>
    /// The primary has restarted, and its InSync secondary is not attached yet. All I/O is held, because the disks may differ in writes
    /// that were in flight at the crash.
    /// </summary>
    Waiting,

    /// <summary>Writes go to the local disk and the peers. The partner is in sync or under resync.</summary>
    Replicating,

    /// <summary>
    /// A forward failed. Acknowledgements are held until Stale is recorded. After a moment reads are held too, because the other copy may
    /// have been promoted. See also <see cref="PrimaryReplica.DefersStale"/>.
    /// </summary>
    Suspended,

    /// <summary>Writes go to the local disk only. The record does not say InSync.</summary>
    Degraded,

    /// <summary>A newer term exists: every request is refused with <see cref="Colo.Blocks.BlockStatus.Shutdown"/>.</summary>
    Fenced,

    Closed,
}

/// <summary>A state change takes the held requests atomically, so that none is held forever.</summary>
internal sealed class PrimaryState(long lengthBytes, OwnedTasks tasks, IReplicationObserver observer)
{
    private readonly Lock gate = new();
    private readonly List<QuorumRequest> held = [];
    private readonly List<BlockRange> unrecorded = [];
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TaskCompletionSource demanded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int state = (int)ServeState.Confirming;
    private volatile bool holdsReads;
    private volatile bool mayBeReplaced;

    /// <summary>Every write and flush is inside this gate until it is answered. An attach and a checkpoint hold it.</summary>
    public RequestGate Requests { get; } = new();

    public OutOfSyncRegions OutOfSync { get; } = new(lengthBytes);

    public ServeState State => (ServeState)Volatile.Read(ref state);

    public string Reason { get; private set; } = "the arbiter has not confirmed the term yet";

    public bool IsOver => State is ServeState.Fenced or ServeState.Closed;

    /// <summary>True if reads must wait, because the local disk may differ from what the guest would read after a failover.</summary>
    public bool HoldsReads =>
        State is ServeState.Confirming or ServeState.Waiting || (State == ServeState.Suspended && holdsReads) || mayBeReplaced;

    /// <summary>Completes at the next change. Read it before <see cref="State"/> to miss none.</summary>
    public Task Changed => Volatile.Read(ref changed).Task;

    /// <summary>Completes when a request or a call needs the primary to go on without a peer. Each attach resets it.</summary>
    public Task Demanded => Volatile.Read(ref demanded).Task;

    public void Demand()
    {
        if (State != ServeState.Replicating || mayBeReplaced)
        {
            Volatile.Read(ref demanded).TrySetResult();
        }
    }

    public bool TryChange(ReadOnlySpan<ServeState> from, ServeState to, string reason)
    {
        TaskCompletionSource ended;
        QuorumRequest[] released;
        lock (gate)
        {
            if (!from.Contains(State))
            {
                return false;
            }

            Invariant.Assert(IsTransition(State, to), "a primary follows the transitions of its state");

            // The copies may still differ in what was in flight at the crash.
            holdsReads = State is ServeState.Confirming or ServeState.Waiting || mayBeReplaced;
            mayBeReplaced = false;
            if (to == ServeState.Replicating)
            {
                Volatile.Write(ref demanded, new(TaskCreationOptions.RunContinuationsAsynchronously));
            }

            Reason = reason;
            Volatile.Write(ref state, (int)to);
            released = to == ServeState.Suspended ? [] : [.. held];
            if (to != ServeState.Suspended)
            {
                held.Clear();
                unrecorded.Clear();
            }

            ended = changed;
            Volatile.Write(ref changed, new(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        ended.SetResult();
        observer.ServeStateChanged(to, reason);
        foreach (QuorumRequest request in released)
        {
            HoldOrEnd(request);
        }

        return true;
    }

    public void Explain(string reason)
    {
        lock (gate)
        {
            Reason = State == ServeState.Suspended ? reason : Reason;
        }
    }

    /// <summary>Makes a Suspended primary hold reads too, until <see cref="ReleaseReads"/> or the next state.</summary>
    public void HoldReads() => holdsReads = true;

    /// <summary>A leaving peer may have been promoted. Holds reads until the next change of the state.</summary>
    public void HoldReadsWhile(Func<bool> isLeaving)
    {
        lock (gate)
        {
            mayBeReplaced |= State == ServeState.Replicating && isLeaving();
        }
    }

    public void ReleaseReads()
    {
        TaskCompletionSource ended;
        lock (gate)
        {
            holdsReads = false;
            ended = changed;
            Volatile.Write(ref changed, new(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        ended.SetResult();
    }

    /// <summary>
    /// Holds an unacknowledged request while the state is Suspended. Otherwise answers it with the local disk's result, or with Shutdown if
    /// the primary or the connection has ended.
    /// </summary>
    public void HoldOrEnd(QuorumRequest request)
    {
        if (!TryHold(request))
        {
            bool isAnswered = !IsOver && !request.Guest!.HasEnded && tasks.Check(
                request.Local != BlockStatus.Ok || State != ServeState.Replicating, "only a degraded primary acknowledges a write alone");
            End(request, isAnswered ? request.Local : BlockStatus.Shutdown);
        }
    }

    public void EndHeld(GuestConnection ended)
    {
        QuorumRequest[] orphans;
        lock (gate)
        {
            orphans = [.. held.Where(request => request.Guest == ended)];
            held.RemoveAll(request => request.Guest == ended);
        }

        foreach (QuorumRequest request in orphans)
        {
            End(request, BlockStatus.Shutdown);
        }
    }

    /// <summary>Adds the ranges of all writes held since the primary was suspended. The disks may differ there.</summary>
    public void CopyUnrecordedTo(List<BlockRange> ranges)
    {
        lock (gate)
        {
            ranges.AddRange(unrecorded);
        }
    }

    private static bool IsTransition(ServeState from, ServeState to) => to switch
    {
        ServeState.Waiting => from is ServeState.Confirming,
        ServeState.Replicating => from is ServeState.Waiting or ServeState.Degraded or ServeState.Replicating,
        ServeState.Suspended => from is ServeState.Confirming or ServeState.Waiting or ServeState.Replicating,
        ServeState.Degraded => from is ServeState.Confirming or ServeState.Suspended,
        _ => from is not ServeState.Closed && to is ServeState.Fenced or ServeState.Closed,
    };

    /// <summary>False if the answer need not be held. Both disks have answered, so the range in flight ends here either way.</summary>
    private bool TryHold(QuorumRequest request)
    {
        RangeLock.Held range;
        bool isHeld;
        lock (gate)
        {
            if (State != ServeState.Suspended)
            {
                return false;
            }

            Demand();
            if (request.Kind != RequestKind.Flush)
            {
                unrecorded.Add(request.Range);
            }

            // Take the range before other threads can see the request. Release it outside the lock, because that runs its waiters.
            range = request.TakeRange();
            isHeld = !request.Guest!.HasEnded;
            if (isHeld)
            {
                held.Add(request);
            }
        }

        range.Dispose();
        return isHeld;
    }

    private void End(QuorumRequest request, BlockStatus status)
    {
        OutOfSync.HasWrittenDegraded |= request.Kind != RequestKind.Flush && request.Remote != BlockStatus.Ok;
        request.ReleaseRange();
        Requests.Exit();
        request.Finish(status);
    }
}
