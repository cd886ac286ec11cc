namespace Colo.Replication;

/// <summary>If this disk may lack writes that the secondary has, the primary gives the control plane time for a failover.</summary>
/// <param name="pollRecordAsync">Reads the record, and fences the primary at a newer term.</param>
internal sealed class TakeoverWait(
    PrimaryContext context, OwnDisk disk, ArbiterClient records, Reopening reopening, Func<Task> pollRecordAsync)
{
    /// <summary>Makes 10 minutes of the default takeover timeout. A disk that needs longer for a flush counts as failed.</summary>
    private const int ReachableSecondaryFactor = 20;

    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private readonly PrimaryState serve = context.Serve;
    private Wait? current;
    private bool hasNewsOfSecondary;

    /// <summary>The secondary's agent was late, or answered an attach that then failed. It has not been unreachable since.</summary>
    public bool IsSecondaryReachable { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    /// <summary>
    /// A reachable secondary may have the writes that this disk has lost, so it gets more time. A wait that ends in a reopen stays short.
    /// </summary>
    public bool WaitsForReachableSecondary => IsSecondaryReachable && disk.Condition.MayBeIncomplete && records.SaysInSync
        && (serve.State == ServeState.Waiting || !reopening.IsAllowed);

    /// <summary>The wait notices an attach only at its next step. The fault must end at once, or a healthy primary is replaced.</summary>
    public bool IsAwaited => Volatile.Read(ref current)?.From == serve.State;

    /// <summary>The control plane reaches the secondary's agent. So the time in which it was away starts again.</summary>
    public void NoteSecondaryAnswers() => Volatile.Write(ref hasNewsOfSecondary, serve.State == ServeState.Waiting);

    /// <param name="from">The wait ends in any other state.</param>
    public async Task WaitAsync(ServeState from)
    {
        if (!(disk.MayBeReverted || (disk.Condition.NeedsRecopy && records.SaysInSync)) || serve.State != from)
        {
            return;
        }

        context.Tasks.Assert(
            from is not (ServeState.Replicating or ServeState.Degraded), "a primary that awaits a takeover acknowledges nothing");

        // A secondary that is not recorded as InSync cannot take over. The control plane must start it, so that it can be attached.
        Wait? wait = records.SaysInSync ? new(from) : null;
        Volatile.Write(ref current, wait);
        Task timeout = CountTimeoutAsync(from);
        await pollRecordAsync();
        await PollRecordUntilAsync(timeout);
        await timeout;
        Interlocked.CompareExchange(ref current, null, wait);
    }

    /// <summary>Waits for a call that may hang. Returns early if this primary is fenced or closed.</summary>
    public async Task PollRecordUntilAsync(Task call)
    {
        while (await Task.WhenAny(call, PauseAsync()) != call && !serve.IsOver)
        {
            await pollRecordAsync();
        }

        await (call.IsCompleted ? call : Task.CompletedTask);
    }

    /// <summary>Counts steps instead of reading the clock, so that a pause of this process is not the secondary's absence.</summary>
    private async Task CountTimeoutAsync(ServeState from)
    {
        TimeSpan total = TimeSpan.Zero, away = TimeSpan.Zero, limit = context.Options.TakeoverTimeout;
        bool IsNeeded() => serve.State == from && !serve.IsOver && (from == ServeState.Waiting || disk.Condition.NeedsRecopy);
        while (IsNeeded() && away < limit && total < limit * ReachableSecondaryFactor)
        {
            await PauseAsync();
            total += PollInterval;
            bool answers = Interlocked.Exchange(ref hasNewsOfSecondary, false) || WaitsForReachableSecondary;
            away = answers ? TimeSpan.Zero : away + PollInterval;
        }
    }

    private Task PauseAsync() => Task.Delay(PollInterval, context.Time, context.Tasks.Closing);

    private sealed record Wait(ServeState From);
}
