using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The local disk can lose acknowledged writes until they are flushed. So the primary flushes before it gives up a secondary in sync. If
/// writes may be lost already, the secondary gets time to take over. If no copy can restore them, a flush of the guest fails.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Makes 10 minutes of the default takeover timeout. A disk that needs longer for a flush counts as failed.</summary>
    private const int ReachableSecondaryFactor = 20;

    /// <summary>
    /// Each reopen follows a takeover timeout, so a connection that breaks in every recopy holds the guest for about 10 minutes too.
    /// </summary>
    private const int MaxReopens = 20;

    private static readonly TimeSpan TakeoverPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>A primary that may lack writes must record Stale within this time, or reconnect. The API server may be slow.</summary>
    private static readonly TimeSpan GiveUpLifetime = TimeSpan.FromSeconds(15);

    private readonly TaskCompletionSource reopenRequested = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TakeoverWait? takeoverWait;
    private volatile int reopens;
    private volatile bool hasEarlierLoss;
    private bool hasNewsOfSecondary;

    /// <summary>A flush of the guest has failed, and the guest has not written since.</summary>
    private volatile bool guestKnowsOfLoss;

    /// <summary>The disk has failed a flush, but the guest has not seen an error for its latest writes.</summary>
    public bool HasUnreportedLoss => hasEarlierLoss || (HasFailedFlush && !guestKnowsOfLoss);

    /// <summary>A recopy is running, and only the secondary is known to have every acknowledged write.</summary>
    public bool RecoversWrites => (IsRecovering && Attached is { Mode: AttachMode.Recopy }) || RepeatedRecopy is not null;

    /// <summary>The disk lost its cache, and this primary serves without a recopy. Reset after a resync.</summary>
    public bool HasGivenUpWrites { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>A recopy has been completed since the open. The secondary may be gone again.</summary>
    public bool HasRecopied { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>Completes if the owner must reopen the replica. Only then can it reconnect and copy lost writes back.</summary>
    internal Task ReopenRequested => reopenRequested.Task;

    /// <summary>The size to which the disk must grow in that reopen, or 0.</summary>
    internal long ReopenSizeBytes { get; private set; }

    /// <summary>Reopens since this disk last had every write. The next open continues the count.</summary>
    internal int Reopens => reopens;

    /// <summary>The secondary's agent was late, or answered an attach that then failed. It has not been unreachable since.</summary>
    internal bool IsSecondaryReachable { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>
    /// A reachable secondary may have the writes that this disk has lost, so it gets more time. A wait that ends in a reopen stays short.
    /// </summary>
    internal bool WaitsForReachableSecondary =>
        IsSecondaryReachable && IsSecondaryBetter && (serve.State == ServeState.Waiting || !MayReopen);

    /// <summary>The wait notices an attach only at its next step. The fault must end at once, or a healthy primary is replaced.</summary>
    private bool AwaitsTakeover => Volatile.Read(ref takeoverWait)?.From == serve.State;

    private bool MayReopen => reopens < MaxReopens;

    /// <summary>
    /// After a reopen, the guest's writes wait for the recopy. Otherwise a write that the secondary rejects, for example because its pool
    /// is full, would end every attempt.
    /// </summary>
    private PeerReplica? RepeatedRecopy =>
        reopens > 0 && Attached is { Mode: AttachMode.Recopy, ResyncEnded.Task.IsCompleted: false } secondary ? secondary : null;

    /// <summary>A recopy may have to read the whole volume. This is no fault, so the recopy continues if no switchover follows.</summary>
    private bool IsRecopyOverdue =>
        Attached is { ResyncEnded.Task.IsCompleted: false, AwaitedSince: { } since } && time.GetElapsedTime(since) >= DiskTimeout;

    private bool HasFailedFlush => options.Disk is { FlushFailure: not BlockStatus.Ok };

    /// <summary>The disk may have lost writes before it was opened, and the secondary has them.</summary>
    private bool IsRecovering => CopyCondition.Of(Lineage).NeedsRecopy;

    private CopyCondition Condition => CopyCondition.Of(Lineage, HasFailedFlush);

    /// <summary>Only the secondary can tell a reboot or a power loss from a revert to a snapshot.</summary>
    private bool MayBeReverted => serve.State == ServeState.Waiting && lineage is { Record.MayBeReverted: true };

    private bool IsSecondaryBetter => Condition.MayBeIncomplete && IsRecordedInSync;

    private bool IsRecordedInSync => records.Current is { SecondaryState: SecondaryState.InSync };

    /// <summary>Its flush waits and fails like that of a guest. But a loss stays unreported, so the guest's flush fails too.</summary>
    public IClientDevice OpenOwnClient() => new GuestConnection(this, serve) { IsOwn = true };

    /// <summary>The control plane reaches the secondary's agent. So the time in which it was away starts again.</summary>
    internal void NoteSecondaryAnswers() => Volatile.Write(ref hasNewsOfSecondary, serve.State == ServeState.Waiting);

    /// <summary>A guest's flush. Like Linux, it reports an earlier loss once.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<BlockStatus> FlushAsync(GuestConnection guest)
    {
        bool wasRecovering = IsRecovering;
        BlockStatus status = await FlushDisksAsync(guest);
        if (status == BlockStatus.Ok && wasRecovering)
        {
            status = await FlushAfterRecopyAsync(guest);
        }

        if (guest.IsOwn)
        {
            return status == BlockStatus.Ok && hasEarlierLoss ? BlockStatus.IoError : status;
        }

        if (status == BlockStatus.Ok && hasEarlierLoss)
        {
            status = BlockStatus.IoError;
            errors.Report(ReplicationError.PrimaryDisk, status, "the disk failed a flush, and no other copy had the unflushed writes");
        }

        if (status is not (BlockStatus.Ok or BlockStatus.Shutdown) && !guest.HasEnded)
        {
            guestKnowsOfLoss = true;
            ForgetEarlierLoss();
        }

        return status;
    }

    /// <summary>A flushed write must survive the loss of either copy. So a flush waits until this disk has the lost writes again.</summary>
    private async Task<BlockStatus> FlushAfterRecopyAsync(GuestConnection guest)
    {
        if (Attached is { Mode: AttachMode.Recopy } secondary && !await guest.WaitAsync(secondary.AwaitResyncAsync()))
        {
            return BlockStatus.Shutdown;
        }

        BlockStatus status = await FlushDisksAsync(guest);
        return status == BlockStatus.Ok && IsRecovering ? BlockStatus.IoError : status;
    }

    /// <summary>
    /// Every call that would give up the secondary's content must pass this, after the term is confirmed. The caller may have planned that
    /// call before this disk lost its writes.
    /// </summary>
    private void RequireEveryWrite()
    {
        // In the other states the secondary is gone already, or is being given up for another reason.
        string? refusal = serve.State is not (ServeState.Replicating or ServeState.Waiting) ? null
            : isRolledBack ? CopyFault.OlderCopy.Message
            : outOfSync.ToRepair is { CountSet: > 0 } failed
                ? $"the primary's disk failed, and only the secondary has the content of {failed.SetBytes} bytes. "
                    + "It is copied back as soon as the disk accepts writes. If that does not happen, switch over to the secondary"
            : OnlySecondaryIsComplete ? "the primary's disk failed a flush, so only the secondary has every write. Fail over to it"
            : IsRecovering ? "the primary has crashed and is still recovering writes from the secondary. Try again after that"
            : MayBeReverted ? $"{CopyFault.Unconfirmed.Message}. Try again after that"
            : null;
        if (refusal is not null)
        {
            throw Refused(refusal);
        }
    }

    /// <summary>A larger secondary cannot be attached, but it may have writes that this disk has lost.</summary>
    private void RequestGrowthIfMissed(IReplicationLink link)
    {
        if (serve.State == ServeState.Waiting && records.Current is { } record && record.Secondary == link.PeerNode
            && link.LengthBytes > LengthBytes && link.LengthBytes <= record.MinSizeBytes)
        {
            ReopenSizeBytes = link.LengthBytes;
            reopenRequested.TrySetResult();
        }
    }

    /// <summary>The owner cannot reopen the replica while one of its calls waits here.</summary>
    private async Task WaitUnlessReopeningAsync(Task changed, CancellationToken token)
    {
        if (await Task.WhenAny(changed, ReopenRequested).WaitAsync(token) != changed)
        {
            throw Refused("the primary is being reopened to recover lost writes. Try again");
        }
    }

    private void ReportGivenUpWrites()
    {
        if (lineage is { Record.MayMissWrites: true })
        {
            HasGivenUpWrites = true;
            errors.Report(
                ReplicationError.PrimaryDisk, BlockStatus.IoError, $"{CopyFault.MissesWrites.Message}. The primary continues without them");
        }
    }

    private void NoteGuestWrite()
    {
        // Skip a redundant store, so that the cache line stays shared between the writers.
        if (guestKnowsOfLoss)
        {
            guestKnowsOfLoss = false;
        }
    }

    private void Recovered()
    {
        reopens = 0;
        HasRecopied = true;
        if (lineage is { Record.MayMissWrites: true })
        {
            ForgetEarlierLoss();
        }
    }

    /// <summary>A recopy has fetched all but the secondary's unreadable sectors. One more attempt is enough for those.</summary>
    private void NoteUnreadableSecondary() => reopens = Math.Max(reopens, MaxReopens - 1);

    private void ForgetEarlierLoss()
    {
        if (hasEarlierLoss)
        {
            hasEarlierLoss = false;
            tasks.Own(options.ForgetLossAsync());
        }
    }

    /// <summary>Returns when the secondary may be recorded as Stale, or this primary is fenced.</summary>
    /// <param name="mayRecover">False if the secondary has had its time to take over.</param>
    private async Task FlushBeforeStaleAsync(bool mayRecover)
    {
        if (!IsRecordedInSync)
        {
            return;
        }

        await PollRecordUntilAsync(quorum.LocalCalls.WaitAsync((options.Disk ?? local).FlushAsync()).AsTask());
        if (HasFailedFlush || mayRecover)
        {
            await WaitForTakeoverAsync(serve.State);
        }

        if (mayRecover)
        {
            await ReopenIfWritesAreMissingAsync();
        }
    }

    /// <summary>Does not return if it requests a reopen.</summary>
    private async Task ReopenIfWritesAreMissingAsync()
    {
        if (Condition.Loss >= LossLevel.InterruptedFlush && MayReopen && !serve.IsOver)
        {
            reopenRequested.TrySetResult();
            await Task.Delay(Timeout.InfiniteTimeSpan, time, tasks.Closing);
        }
    }

    /// <summary>The secondary may return while the record cannot be written. Only a reopened primary connects to it again.</summary>
    private ITimer? ReopenIfStaleIsDelayed() => IsSecondaryBetter && MayReopen && serve.State == ServeState.Suspended
        ? tasks.CreateTimer(time, () => reopenRequested.TrySetResult(), GiveUpLifetime)
        : null;

    /// <summary>Waits for a disk call that may hang. Returns early if this primary is fenced or closed.</summary>
    private async Task PollRecordUntilAsync(Task call)
    {
        while (await Task.WhenAny(call, Task.Delay(TakeoverPollInterval, time, tasks.Closing)) != call && !serve.IsOver)
        {
            await PollRecordAsync();
        }
    }

    /// <summary>If this disk may lack writes that the secondary has, gives the control plane time for a failover.</summary>
    /// <param name="from">The wait ends in any other state.</param>
    private async Task WaitForTakeoverAsync(ServeState from)
    {
        if (!(MayBeReverted || (Condition.NeedsRecopy && IsRecordedInSync)) || serve.State != from)
        {
            return;
        }

        // A secondary that is not recorded as InSync cannot take over. The control plane must start it, so that it can be attached.
        TakeoverWait? wait = IsRecordedInSync ? new(from) : null;
        Volatile.Write(ref takeoverWait, wait);
        Task timeout = CountTakeoverTimeoutAsync(from);
        do
        {
            await PollRecordAsync();
        }
        while (await Task.WhenAny(timeout, Task.Delay(TakeoverPollInterval, time, tasks.Closing)) != timeout);

        await timeout;
        Interlocked.CompareExchange(ref takeoverWait, null, wait);
    }

    /// <summary>Counts steps instead of reading the clock, so that a pause of this process is not the secondary's absence.</summary>
    private async Task CountTakeoverTimeoutAsync(ServeState from)
    {
        TimeSpan total = TimeSpan.Zero, away = TimeSpan.Zero;
        bool IsNeeded() => serve.State == from && !serve.IsOver && (from == ServeState.Waiting || Condition.NeedsRecopy);
        while (IsNeeded() && away < options.TakeoverTimeout && total < options.TakeoverTimeout * ReachableSecondaryFactor)
        {
            await Task.Delay(TakeoverPollInterval, time, tasks.Closing);
            total += TakeoverPollInterval;
            bool answers = Interlocked.Exchange(ref hasNewsOfSecondary, false) || WaitsForReachableSecondary;
            away = answers ? TimeSpan.Zero : away + TakeoverPollInterval;
        }
    }

    private sealed record TakeoverWait(ServeState From);
}
