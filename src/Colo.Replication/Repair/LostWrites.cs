using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The local disk can lose acknowledged writes until they are flushed. So the primary flushes before it gives up a secondary in sync. If
/// writes may be lost already, the secondary gets time to take over. If no copy can restore them, a flush of the guest fails.
/// </summary>
/// <param name="pollRecordAsync">Reads the record, and fences the primary at a newer term.</param>
internal sealed class LostWrites(PrimaryContext context, OwnDisk disk, ArbiterClient records, Func<Task> pollRecordAsync)
{
    /// <summary>Makes 10 minutes of the default takeover timeout. A disk that needs longer for a flush counts as failed.</summary>
    private const int ReachableSecondaryFactor = 20;

    /// <summary>
    /// Each reopen follows a takeover timeout, so a connection that breaks in every recopy holds the guest for about 10 minutes too.
    /// </summary>
    private const int MaxReopens = 20;

    private static readonly TimeSpan TakeoverPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>A primary that may lack writes must record Stale within this time, or reconnect. The API server may be slow.</summary>
    public static readonly TimeSpan GiveUpLifetime = TimeSpan.FromSeconds(15);

    private readonly PrimaryReplicaOptions options = context.Options;
    private readonly TimeProvider time = context.Time;
    private readonly OwnedTasks tasks = context.Tasks;
    private readonly PrimaryState serve = context.Serve;
    private readonly ReplicaLineage? lineage = disk.Lineage;
    private readonly TaskCompletionSource reopenRequested = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private TakeoverWait? takeoverWait;
    private volatile int reopens = context.Options.Reopens ?? MaxReopens;
    private volatile bool hasEarlierLoss = context.Options.HasUnreportedLoss;
    private bool hasNewsOfSecondary;

    /// <summary>A flush of the guest has failed, and the guest has not written since.</summary>
    private volatile bool guestKnowsOfLoss;

    /// <summary>The disk has failed a flush, but the guest has not seen an error for its latest writes.</summary>
    public bool HasUnreportedLoss => hasEarlierLoss || (HasFailedFlush && !guestKnowsOfLoss);

    /// <summary>The disk lost its cache, and this primary serves without a recopy. Reset after a resync.</summary>
    public bool HasGivenUpWrites { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>A recopy has been completed since the open. The secondary may be gone again.</summary>
    public bool HasRecopied { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); }

    /// <summary>Completes if the owner must reopen the replica. Only then can it reconnect and copy lost writes back.</summary>
    public Task ReopenRequested => reopenRequested.Task;

    /// <summary>The size to which the disk must grow in that reopen, or 0.</summary>
    public long ReopenSizeBytes { get; private set; }

    /// <summary>Reopens since this disk last had every write. The next open continues the count.</summary>
    public int Reopens => reopens;

    /// <summary>The secondary's agent was late, or answered an attach that then failed. It has not been unreachable since.</summary>
    public bool IsSecondaryReachable { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>
    /// A reachable secondary may have the writes that this disk has lost, so it gets more time. A wait that ends in a reopen stays short.
    /// </summary>
    public bool WaitsForReachableSecondary =>
        IsSecondaryReachable && IsSecondaryBetter && (serve.State == ServeState.Waiting || !MayReopen);

    /// <summary>The wait notices an attach only at its next step. The fault must end at once, or a healthy primary is replaced.</summary>
    public bool AwaitsTakeover => Volatile.Read(ref takeoverWait)?.From == serve.State;

    private bool MayReopen => reopens < MaxReopens;

    public bool HasFailedFlush => options.Disk is { FlushFailure: not BlockStatus.Ok };

    /// <summary>The disk may have lost writes before it was opened, and the secondary has them.</summary>
    public bool IsRecovering => CopyCondition.Of(lineage?.Record).NeedsRecopy;

    public CopyCondition Condition => CopyCondition.Of(lineage?.Record, HasFailedFlush);

    /// <summary>Only the secondary can tell a reboot or a power loss from a revert to a snapshot.</summary>
    public bool MayBeReverted => serve.State == ServeState.Waiting && lineage is { Record.MayBeReverted: true };

    private bool IsSecondaryBetter => Condition.MayBeIncomplete && IsRecordedInSync;

    private bool IsRecordedInSync => records.Current is { SecondaryState: SecondaryState.InSync };

    /// <summary>The control plane reaches the secondary's agent. So the time in which it was away starts again.</summary>
    public void NoteSecondaryAnswers() => Volatile.Write(ref hasNewsOfSecondary, serve.State == ServeState.Waiting);

    /// <summary>The answer to a guest's flush. Like Linux, it reports an earlier loss once.</summary>
    public BlockStatus AnswerFlush(GuestConnection guest, BlockStatus status)
    {
        if (guest.IsOwn)
        {
            return status == BlockStatus.Ok && hasEarlierLoss ? BlockStatus.IoError : status;
        }

        if (status == BlockStatus.Ok && hasEarlierLoss)
        {
            status = BlockStatus.IoError;
            disk.ReportError(status, "the disk failed a flush, and no other copy had the unflushed writes");
        }

        if (status is not (BlockStatus.Ok or BlockStatus.Shutdown) && !guest.HasEnded)
        {
            guestKnowsOfLoss = true;
            ForgetEarlierLoss();
        }

        return status;
    }

    /// <summary>A larger secondary cannot be attached, but it may have writes that this disk has lost.</summary>
    public void RequestGrowthIfMissed(IReplicationLink link)
    {
        if (serve.State == ServeState.Waiting && records.Current is { } record && record.Secondary == link.PeerNode
            && link.LengthBytes > disk.Device.LengthBytes && link.LengthBytes <= record.MinSizeBytes)
        {
            ReopenSizeBytes = link.LengthBytes;
            RequestReopen();
        }
    }

    /// <summary>The owner cannot reopen the replica while one of its calls waits here.</summary>
    public async Task WaitUnlessReopeningAsync(Task changed, CancellationToken token)
    {
        if (await Task.WhenAny(changed, ReopenRequested).WaitAsync(token) != changed)
        {
            throw new ReplicationException(ReplicationFault.WrongState, "the primary is being reopened to recover lost writes. Try again");
        }
    }

    public void ReportGivenUpWrites()
    {
        if (lineage is { Record.MayMissWrites: true })
        {
            HasGivenUpWrites = true;
            disk.ReportError(BlockStatus.IoError, $"{CopyFault.MissesWrites.Message}. The primary continues without them");
        }
    }

    public void NoteGuestWrite()
    {
        // Skip a redundant store, so that the cache line stays shared between the writers.
        if (guestKnowsOfLoss)
        {
            guestKnowsOfLoss = false;
        }
    }

    public void RequestReopen() => reopenRequested.TrySetResult();

    public void Resynced() => (HasGivenUpWrites, reopens) = (false, 0);

    public void Recovered()
    {
        reopens = 0;
        HasRecopied = true;
        if (lineage is { Record.MayMissWrites: true })
        {
            ForgetEarlierLoss();
        }
    }

    /// <summary>A recopy has fetched all but the secondary's unreadable sectors. One more attempt is enough for those.</summary>
    public void NoteUnreadableSecondary() => reopens = Math.Max(reopens, MaxReopens - 1);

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
    public async Task FlushBeforeStaleAsync(bool mayRecover)
    {
        if (!IsRecordedInSync)
        {
            return;
        }

        tasks.Assert(serve.State != ServeState.Replicating, "a primary stops acknowledging before its last flush in sync");
        await FlushAsync();
        if (HasFailedFlush || mayRecover)
        {
            await WaitForTakeoverAsync(serve.State);
        }

        if (mayRecover)
        {
            await ReopenIfWritesAreMissingAsync();
        }
    }

    /// <summary>Flushes the local disk. A failure shows in <see cref="HasFailedFlush"/>.</summary>
    public Task FlushAsync() => PollRecordUntilAsync(disk.Watched.WaitAsync((options.Disk ?? disk.Device).FlushAsync()).AsTask());

    /// <summary>Does not return if it requests a reopen.</summary>
    public async Task ReopenIfWritesAreMissingAsync()
    {
        if (Condition.Loss >= LossLevel.InterruptedFlush && MayReopen && !serve.IsOver)
        {
            RequestReopen();
            await Task.Delay(Timeout.InfiniteTimeSpan, time, tasks.Closing);
        }
    }

    /// <summary>The secondary may return while the record cannot be written. Only a reopened primary connects to it again.</summary>
    public ITimer? ReopenIfStaleIsDelayed() => IsSecondaryBetter && MayReopen && serve.State == ServeState.Suspended
        ? tasks.CreateTimer(time, RequestReopen, GiveUpLifetime)
        : null;

    /// <summary>Waits for a disk call that may hang. Returns early if this primary is fenced or closed.</summary>
    public async Task PollRecordUntilAsync(Task call)
    {
        while (await Task.WhenAny(call, Task.Delay(TakeoverPollInterval, time, tasks.Closing)) != call && !serve.IsOver)
        {
            await pollRecordAsync();
        }
    }

    /// <summary>If this disk may lack writes that the secondary has, gives the control plane time for a failover.</summary>
    /// <param name="from">The wait ends in any other state.</param>
    public async Task WaitForTakeoverAsync(ServeState from)
    {
        if (!(MayBeReverted || (Condition.NeedsRecopy && IsRecordedInSync)) || serve.State != from)
        {
            return;
        }

        tasks.Assert(from is not (ServeState.Replicating or ServeState.Degraded), "a primary that awaits a takeover acknowledges nothing");

        // A secondary that is not recorded as InSync cannot take over. The control plane must start it, so that it can be attached.
        TakeoverWait? wait = IsRecordedInSync ? new(from) : null;
        Volatile.Write(ref takeoverWait, wait);
        Task timeout = CountTakeoverTimeoutAsync(from);
        do
        {
            await pollRecordAsync();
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
