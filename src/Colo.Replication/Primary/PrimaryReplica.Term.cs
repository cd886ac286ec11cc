using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The term under which this primary serves: confirmed by the arbiter before the first request, and over for good as soon as a newer one is shown to this node or
/// found in the record. Then the primary is fenced.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>Between two looks at the record while this primary serves alone. A forced failover ends it within about this time.</summary>
    private static readonly TimeSpan DegradedPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// The same while it has a secondary. A failover to that secondary ends it at once. Only a forced failover to a third copy depends on this look.
    /// So it is seldom: 1,000 volumes read 33 records a second.
    /// </summary>
    private static readonly TimeSpan ReplicatingPollInterval = TimeSpan.FromSeconds(30);

    private readonly TermGuard terms;
    private readonly ArbiterClient records;
    private readonly TaskCompletionSource confirmed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource fenced = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Ends when another node has become primary.</summary>
    internal Task Fenced => fenced.Task;

    private async Task BeginTermAsync()
    {
        if (await ConfirmTermUntilStoredAsync())
        {
            await Task.Delay(options.AttachTimeout, time, tasks.Closing);
            await WaitForTakeoverAsync(ServeState.Waiting);
            Degrade(
                $"the secondary was not attached within {options.AttachTimeout}", BlockStatus.Shutdown, [ServeState.Waiting]);
        }
    }

    /// <summary>Until the lineage can be written: a state directory that fails for a moment must not leave the guest waiting for ever.</summary>
    private async Task<bool> ConfirmTermUntilStoredAsync()
    {
        while (true)
        {
            try
            {
                return await ConfirmTermAsync(tasks.Closing);
            }
            catch (IOException e)
            {
                errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, $"the map of changed blocks cannot be written: {e.Message}");
                await Task.Delay(options.ArbiterRetryLast, time, tasks.Closing);
            }
        }
    }

    /// <summary>Asks the arbiter, and lets the primary serve. True if it is to wait for a secondary that the record says is InSync.</summary>
    /// <remarks>If it does not wait, Stale is recorded before the first request, reads included: until then the other copy may take over.</remarks>
    private async Task<bool> ConfirmTermAsync(CancellationToken token)
    {
        RecordOutcome outcome = await records.ConfirmAsync(token);
        if (outcome == RecordOutcome.Recorded && !options.WaitForSecondary)
        {
            outcome = await records.SetStaleAsync(() => true, token);
        }

        if (outcome == RecordOutcome.Superseded)
        {
            Fence($"the record names {records.Primary}");
            return false;
        }

        bool inSync = records.Current!.SecondaryState == SecondaryState.InSync;
        if (!inSync && lineage is not null)
        {
            // The former process may have died between the record and this.
            await lineage.DegradeAsync([], peerMayHaveLostWrites: false);
        }

        serve.TryChange(
            [ServeState.Confirming],
            inSync ? ServeState.Waiting : ServeState.Degraded,
            inSync ? $"waits for its secondary {records.Current.Secondary}" : "there is no secondary in sync");
        confirmed.TrySetResult();
        return inSync;
    }

    /// <summary>
    /// Reads the record again and again, and stops this primary at a newer term. If the control plane cannot reach it, nothing else may stop it: it has no
    /// secondary, or a forced failover promoted a third copy, and its secondary still accepts its writes. As long as the arbiter does not answer, the
    /// guest goes on.
    /// </summary>
    private async Task WatchRecordAsync(CancellationToken token)
    {
        while (!serve.IsOver)
        {
            Task changed = serve.Changed;
            ServeState state = serve.State;
            if (state is not (ServeState.Degraded or ServeState.Replicating))
            {
                await changed.WaitAsync(token);
                continue;
            }

            // The volumes of a node begin this in the same moment. Each has its own place in the interval, so that the API server gets their reads evenly.
            TimeSpan every = state == ServeState.Degraded ? DegradedPollInterval : ReplicatingPollInterval;
            TimeSpan wait = every * JitterOf(options.Uid);
            while (serve.State == state)
            {
                Task ended = await Task.WhenAny(changed, Task.Delay(wait, time, token));
                await ended;
                if (ended == changed)
                {
                    break;
                }

                if (await records.PollAsync(token) == RecordOutcome.Superseded)
                {
                    Fence($"the record names {records.Primary}");
                    return;
                }

                wait = every;
            }
        }
    }

    /// <summary>A lower term is refused; a higher one means that this replica's reign is over.</summary>
    private async ValueTask CheckTermAsync(Term callerTerm)
    {
        if (await terms.AcceptAsync(callerTerm) || callerTerm > Term)
        {
            Fence($"{callerTerm} was shown to this node");
        }

        if (serve.State == ServeState.Fenced)
        {
            throw Superseded(serve.Reason);
        }
    }

    /// <summary>Only the control plane names a secondary. A call that is late must not bring back one that was replaced.</summary>
    /// <exception cref="ReplicationException">The term is over, or the record does not name this secondary.</exception>
    private async Task RequireNamedAsync(string secondaryNode, CancellationToken token) =>
        RequireRecorded(await records.CheckSecondaryAsync(secondaryNode, token), secondaryNode);

    /// <exception cref="ReplicationException">The term is over, or the record does not name this secondary.</exception>
    private async Task RecordSyncingAsync(string secondaryNode, CancellationToken token) =>
        RequireRecorded(await records.SetSyncingAsync(secondaryNode, token), secondaryNode);

    /// <exception cref="ReplicationException">The term is over, or the record does not name this secondary.</exception>
    private async Task RecordInSyncAsync(Attachment equal, CancellationToken token)
    {
        string content = equal.KnowsContent ? lineage!.Record.Current.ToString() : "";
        RequireRecorded(await records.SetInSyncAsync(equal.Link.PeerNode, content, token), equal.Link.PeerNode);
    }

    private void Fence(string reason)
    {
        if (serve.TryChange(
            [ServeState.Confirming, ServeState.Waiting, ServeState.Replicating, ServeState.Suspended, ServeState.Degraded],
            ServeState.Fenced,
            reason))
        {
            confirmed.TrySetException(Superseded(reason));
            fenced.TrySetResult();
            DisconnectSecondary();
        }
    }

    private void RequireRecorded(RecordOutcome outcome, string secondaryNode)
    {
        switch (outcome)
        {
            case RecordOutcome.Superseded:
                Fence($"the record names {records.Primary}");
                throw Superseded(serve.Reason);
            case RecordOutcome.OtherSecondary:
                string named = records.Current!.Secondary is { Length: > 0 } other ? other : "none";
                throw new ReplicationException(ReplicationFault.WrongState, $"the record names {named} as the secondary, not {secondaryNode}");
        }
    }

    /// <summary>From 0 to below 1, by the volume alone: string.GetHashCode would differ from run to run, and a simulation with it.</summary>
    private static double JitterOf(VolumeUid uid)
    {
        uint hash = 2166136261; // FNV-1a
        foreach (char letter in uid.Value)
        {
            hash = unchecked((hash ^ letter) * 16777619);
        }

        return hash / (uint.MaxValue + 1.0);
    }

    private ReplicationException Superseded(string reason) => new(ReplicationFault.Superseded, $"{Term} is over: {reason}");
}
