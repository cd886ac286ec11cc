using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Whether and how a primary serves its guest.</summary>
public enum ServeState
{
    /// <summary>Holds all I/O until the arbiter has confirmed that the term still stands.</summary>
    Confirming,

    /// <summary>The record says InSync, and the secondary is not attached yet (after a restart): all I/O is held,
    /// because what was in flight at the crash may differ between the two.</summary>
    Waiting,

    /// <summary>Writes go to both replicas; the secondary may be promoted, or is being filled.</summary>
    Replicating,

    /// <summary>A forward failed: acknowledgements of writes are held until Stale is recorded. Reads are served for a moment, and then held as well:
    /// the other copy may have been promoted.</summary>
    Suspended,

    /// <summary>Writes go to the local disk alone; the record says Stale, or None.</summary>
    Degraded,

    /// <summary>A newer term exists: every request is refused with <see cref="Colo.Blocks.BlockStatus.Shutdown"/>.</summary>
    Fenced,

    /// <summary>Disposed.</summary>
    Closed,
}

/// <summary>
/// Whether a primary may serve: one state, its reason, and the requests whose answers are held while it is Suspended. Every change is
/// atomic with taking the held ones out, so that none is held for ever.
/// </summary>
internal sealed class PrimaryState(RequestGate requests, OutOfSyncRegions outOfSyncRegions, IReplicationObserver observer)
{
    private readonly Lock gate = new();
    private readonly List<QuorumRequest> held = [];
    private readonly List<BlockRange> unrecorded = [];
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int state = (int)ServeState.Confirming;
    private volatile bool holdsReads;

    public ServeState State => (ServeState)Volatile.Read(ref state);

    public string Reason { get; private set; } = "the arbiter has not confirmed the term yet";

    public bool IsOver => State is ServeState.Fenced or ServeState.Closed;

    /// <summary>Reads wait as well. What the local disk holds may not be what the guest would read after a failover.</summary>
    public bool HoldsReads => State is ServeState.Confirming or ServeState.Waiting || (State == ServeState.Suspended && holdsReads);

    /// <summary>Ends at the next change after this property was read: read it before <see cref="State"/>.</summary>
    public Task Changed => Volatile.Read(ref changed).Task;

    /// <summary>Changes the state if it is one of <paramref name="from"/>, and answers what was held in the one before.</summary>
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

            // The copies may still differ in what was in flight at the crash.
            holdsReads = State == ServeState.Waiting;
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

    /// <summary>While Suspended: why it takes so long.</summary>
    public void Explain(string reason)
    {
        lock (gate)
        {
            Reason = State == ServeState.Suspended ? reason : Reason;
        }
    }

    /// <summary>While Suspended: holds reads too, until <see cref="ReleaseReads"/> or the next state.</summary>
    public void HoldReads() => holdsReads = true;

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
    /// For a request that was not acknowledged: held while Suspended; otherwise answered with what the local disk said, now that the
    /// record allows it, or refused.
    /// </summary>
    public void HoldOrEnd(QuorumRequest request)
    {
        if (!TryHold(request))
        {
            End(request, IsOver || request.Guest!.HasEnded ? BlockStatus.Shutdown : request.Local);
        }
    }

    /// <summary>Answers what is held for a connection that has ended: nobody waits for the record any more.</summary>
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

    /// <summary>
    /// While Suspended: the ranges of all writes whose answer was held. The replicas may differ there, and the record does not say so yet.
    /// </summary>
    public void CopyUnrecordedTo(List<BlockRange> ranges)
    {
        lock (gate)
        {
            ranges.AddRange(unrecorded);
        }
    }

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

            if (request.Kind != RequestKind.Flush)
            {
                unrecorded.Add(request.Range);
            }

            // Taken out before others can see the request, and released behind the lock: the release runs whoever waits for it.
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
        outOfSyncRegions.HasWrittenDegraded |= request.Kind != RequestKind.Flush && request.Remote != BlockStatus.Ok;
        request.ReleaseRange();
        requests.Exit();
        request.Finish(status);
    }
}
