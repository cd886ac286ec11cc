using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>One attached copy, as its primary sees it: its state, link and timeouts, what it has stored, its resync and verify.</summary>
internal sealed class PeerReplica(IReplicationLink link, ResyncDecision decision, PeerTimeouts timeouts, OwnedTasks tasks)
{
    /// <summary>Size of the read that probes the peer. The data is ignored.</summary>
    private const int ProbeBytes = 4096;
    private const long NotAwaited = long.MinValue;

    private readonly TimeProvider time = timeouts.Time;
    private readonly CancellationTokenSource stop = new();
    private readonly CancellationTokenSource unthrottle = new();
    private volatile PeerState state = decision switch
    {
        { Plan: AttachPlan.Further } => PeerState.Copying,
        { Mode: AttachMode.None } => PeerState.InSync,
        { Mode: AttachMode.Recopy } => PeerState.Recopying,
        _ => PeerState.Resyncing,
    };

    private volatile IPeerVerify? verify;
    private volatile bool hasProbeFailed;
    private long awaitedSince = NotAwaited;
    private long answeredAt;
    private long changes;

    public IReplicationLink Link { get; } = link;

    public PeerState State => state;

    public bool IsBound => state is not (PeerState.Copying or PeerState.Dropped);

    /// <summary>It has every acknowledged write, so it can serve reads that fail on the local disk.</summary>
    public bool IsComplete => state is PeerState.Recopying or PeerState.Stalled or PeerState.InSync;

    public bool IsGone => state is PeerState.Leaving or PeerState.Dropped or PeerState.Detached;

    /// <summary>Completes when it has left. True if a request that it has failed may be acknowledged, because other peers remain.</summary>
    public TaskCompletionSource<bool> Excused { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>A request or a call waits for <see cref="Excused"/>.</summary>
    public bool IsAwaited { get => Volatile.Read(ref field); set => Interlocked.Exchange(ref field, value); }

    /// <summary>It may have lost every write since its previous flush. Linux reports that once and drops the pages.</summary>
    public bool HasFailedFlush { get; set; }

    /// <summary>The record has called it InSync during this attach.</summary>
    public bool WasRecordedInSync { get; set; }

    /// <summary>The generation that names a further peer's disk until its resync has ended.</summary>
    public GenerationId? ResyncedFrom { get; set; }

    /// <summary>How it was attached.</summary>
    public AttachMode Mode { get; } = decision.Mode;

    /// <summary>False for QEMU. An agent knows its generation, and takes sync points and intents.</summary>
    public bool HasLineage { get; } = decision.Peer is not null;

    public string Life { get; } = decision.Peer?.Record.Life ?? "";

    public bool ChecksAllData { get; } = decision.Peer is { ChecksAllData: true };

    /// <summary>The <see cref="ReplicaLineage.CurrentAttachment"/> at its attach.</summary>
    public long Number { get; init; }

    public long RolledBackBytes { get; init; }

    /// <summary>The history that it has stored.</summary>
    public GuestHistory Guests { get; set; }

    /// <summary>The last sync point that it has stored.</summary>
    public long SyncPoint { get; set; }

    /// <summary>The number of guest requests when it had stored that sync point.</summary>
    public long RequestsAtSyncPoint { get; set; }

    /// <summary>The number of sync points in a row that the primary could not store in its own lineage.</summary>
    public int UnstoredSyncPoints { get; set; }

    /// <summary>Held while a sync point is stored on all copies. The peers of one list share it.</summary>
    public SemaphoreSlim StoringSyncPoint { get; set; } = new(1);

    /// <summary>The guest's changes that were queued on its link. A checkpoint that is sent afterwards contains them.</summary>
    public long Changes => Volatile.Read(ref changes);

    /// <summary>The <see cref="Changes"/> that its last checkpoint contains. Negative before the first one of this link.</summary>
    public long CheckpointedChanges { get; set; } = -1;

    /// <summary>The requests that count for its timeout. The quorum tracks the forwards, without allocation.</summary>
    public PendingCalls Calls { get; } = new(timeouts.Time);

    public TimeSpan UnansweredFor => Calls.Oldest() is { } sent ? time.GetElapsedTime(sent) : TimeSpan.Zero;

    public FlushCounter Flushes { get; } = new(link);

    /// <inheritdoc cref="ResyncDecision.GrainsToCopy"/>
    public DirtyBitmap? ToCopy { get; init; }

    /// <summary>For a recopy, the grains that may have been in flight at the crash.</summary>
    public DirtyBitmap? InDoubt => Mode == AttachMode.Recopy ? ToCopy : null;

    /// <summary>Null if it was equal at the attach.</summary>
    public IPeerResync? Resync { get; set; }

    /// <summary>Completes when its resync has ended, with or without success.</summary>
    public TaskCompletionSource ResyncEnded { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The timestamp at which a guest first had to wait for the end of the resync.</summary>
    public long? AwaitedSince => Volatile.Read(ref awaitedSince) is not NotAwaited and var since ? since : null;

    /// <summary>Ends every pause of the resync, because a request of the guest waits for it or it has stopped.</summary>
    public CancellationToken Unthrottled => unthrottle.Token;

    public CancellationToken Stopped => stop.Token;

    /// <summary>The verify that its lineage needs is running, or has ended.</summary>
    public bool IsVerified { get; set; }

    /// <summary>Its disk may hang or fail here. The next resync must overwrite that, or each verify or probe ends there.</summary>
    public IEnumerable<BlockRange> Unreadable => new[]
    {
        verify is { Progress.State: VerifyState.Running } running ? running.LateRange : null,
        hasProbeFailed ? new BlockRange(0, ProbeBytes) : null,
    }.OfType<BlockRange>();

    /// <summary>Returns false if it is gone. Its tasks may notice that late.</summary>
    public bool TryEnter(PeerState next)
    {
        bool isEnd = next is PeerState.Dropped or PeerState.Detached;
        for (PeerState now = state; now == PeerState.Leaving ? isEnd : now is not (PeerState.Dropped or PeerState.Detached); now = state)
        {
            tasks.Assert(IsTransition(now, next), "a peer follows the transitions of its state");
            if (Interlocked.CompareExchange(ref state, next, now) == now)
            {
                return true;
            }
        }

        return false;
    }

    public void BeginVerify(IPeerVerify next)
    {
        tasks.Assert(IsComplete || IsGone, "a verify compares only with a complete copy");
        tasks.Assert(verify is not { Progress.State: VerifyState.Running }, "a peer has one verify at a time");
        verify = next;
    }

    public void CountChange() => Interlocked.Increment(ref changes);

    public void NoteAnswer() => Volatile.Write(ref answeredAt, time.GetTimestamp());

    public bool IsOverdue(TimeSpan unanswered) => timeouts.IsOverdue(unanswered, Volatile.Read(ref answeredAt));

    /// <summary>Returns null if it is overdue. The request is still pending then.</summary>
    public async Task<BlockStatus?> WaitAsync(Task<BlockStatus> answer, TimeSpan? atLeast = null)
    {
        TimeSpan waited = TimeSpan.Zero;
        for (TimeSpan step = atLeast ?? timeouts.Configured; ; step = timeouts.CheckInterval)
        {
            try
            {
                return await answer.WaitAsync(step, time);
            }
            catch (TimeoutException) when (IsBound && !IsOverdue(waited + step))
            {
                waited += step;
            }
            catch (TimeoutException)
            {
                (IsBound ? timeouts.Expired : null)?.Invoke();
                return null;
            }
        }
    }

    /// <summary>Guest writes may wait for a flush of a bound peer, so that has its own timeout.</summary>
    public async Task<BlockStatus> FlushAsync() => IsBound
        ? await WaitAsync(Flushes.FlushAsync().AsTask(), timeouts.ForDisk) ?? BlockStatus.Shutdown
        : await Calls.WaitAsync(Flushes.FlushAsync());

    public async Task<BlockStatus> SendSyncPointAsync(bool settles) =>
        await WaitAsync(Link.StoreSyncPointAsync(SyncPoint + 1, settles).AsTask(), timeouts.ForDisk) ?? BlockStatus.Shutdown;

    /// <summary>A peer that was promoted rejects this read.</summary>
    /// <param name="overdue">Must close the link. That uses the buffer until the read completes, so this call waits for it.</param>
    public async Task<BlockStatus> ProbeAsync(Action overdue)
    {
        using PooledBuffer buffer = await BufferPool.Shared.RentAsync(ProbeBytes, CancellationToken.None);
        Task<BlockStatus> read = Link.ReadAsync(0, buffer.Memory[..(int)Math.Min(ProbeBytes, Link.LengthBytes)]).AsTask();
        if (await WaitAsync(read) is null)
        {
            overdue();
        }

        hasProbeFailed = await read == BlockStatus.IoError;
        return await read;
    }

    /// <summary>For a request of the guest that cannot be answered before the resync has ended.</summary>
    public Task AwaitResyncAsync()
    {
        Interlocked.CompareExchange(ref awaitedSince, time.GetTimestamp(), NotAwaited);
        unthrottle.Cancel();
        return ResyncEnded.Task;
    }

    public void Stop()
    {
        stop.Cancel();
        unthrottle.Cancel();
    }

    private static bool IsTransition(PeerState from, PeerState to) => (from, to) switch
    {
        (PeerState.Copying or PeerState.Leaving, PeerState.Dropped) => true,
        (PeerState.Copying or PeerState.Resyncing or PeerState.Recopying, PeerState.InSync) => true,
        (PeerState.InSync, PeerState.Leaving) or (PeerState.Leaving, PeerState.Detached) => true,
        (PeerState.Recopying or PeerState.Stalled, PeerState.Recopying or PeerState.Stalled) => true,
        (PeerState.Resyncing or PeerState.Recopying or PeerState.Stalled or PeerState.InSync, PeerState.Detached) => true,
        _ => false,
    };
}

internal interface IPeerResync
{
    ResyncProgress Progress { get; }

    void End(bool completed, string? reason = null);
}

internal interface IPeerVerify
{
    VerifyProgress Progress { get; }

    /// <summary>A range that the primary has read, but the peer is late with. A bad sector can block its disk until the detach.</summary>
    BlockRange? LateRange { get; }
}
