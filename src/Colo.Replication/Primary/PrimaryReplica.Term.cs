using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// The arbiter confirms the primary's term before the first request. The primary is fenced for good as soon as it sees a newer term, in a
/// call or in the record.
/// </summary>
public sealed partial class PrimaryReplica
{
    /// <summary>How often a degraded primary reads the record, if its node has few of them. A forced failover fences it by then.</summary>
    private static readonly TimeSpan DegradedPollInterval = TimeSpan.FromSeconds(1);

    /// <summary>
    /// A failover to the secondary fences the primary at once. Only a forced failover to a third copy depends on this poll, so it can be
    /// rare. 1,000 volumes read 33 records a second.
    /// </summary>
    private static readonly TimeSpan ReplicatingPollInterval = TimeSpan.FromSeconds(30);

    private readonly TermGuard terms;
    private readonly ArbiterClient records;
    private readonly TaskCompletionSource confirmed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource fenced = new(TaskCreationOptions.RunContinuationsAsynchronously);

    internal Task Fenced => fenced.Task;

    /// <param name="isReopened">This replica has been the primary of this term before.</param>
    private async Task BeginTermAsync(bool isReopened)
    {
        if (await ConfirmTermUntilStoredAsync(isReopened))
        {
            await Task.Delay(options.AttachTimeout, time, tasks.Closing);
            await Takeover.WaitAsync(ServeState.Waiting);
            if (!timeouts.IsHandingOver)
            {
                string reason = $"the secondary was not attached within {options.AttachTimeout}";
                await StopWaitingAsync(reason, BlockStatus.Shutdown, tasks.Closing);
            }
        }
    }

    /// <summary>Retries, so that a brief failure of the state directory does not block the guest forever.</summary>
    private async Task<bool> ConfirmTermUntilStoredAsync(bool isReopened)
    {
        while (true)
        {
            try
            {
                return await ConfirmTermAsync(isReopened, tasks.Closing);
            }
            catch (IOException e)
            {
                errors.Report(
                    ReplicationError.PrimaryDisk, BlockStatus.IoError, $"the map of changed blocks cannot be written: {e.Message}");
                await Task.Delay(options.ArbiterRetryLast, time, tasks.Closing);
            }
        }
    }

    /// <summary>
    /// Confirms the term with the arbiter. Returns true if the primary must wait for a secondary that is in sync, or may be.
    /// </summary>
    /// <remarks>Otherwise Stale is recorded before the first request, even a read. Until then the other copy may take over.</remarks>
    private async Task<bool> ConfirmTermAsync(bool isReopened, CancellationToken token)
    {
        RecordOutcome outcome = await records.ConfirmAsync(token);
        lineage.ExpectSurvivors(records.Current!.Secondaries.Select(copy => copy.Node));
        if (outcome == RecordOutcome.Recorded && isReopened)
        {
            outcome = await records.FenceFormerUpdatesAsync(token);
            tasks.Assert(
                outcome != RecordOutcome.Recorded || records.HasUpdated || records.Current!.Secondary.Length == 0,
                "a restarted primary raises the revision of the record before it serves");
        }

        if (outcome == RecordOutcome.Recorded && !options.WaitForSecondary)
        {
            if (options.DefersStale && MayDeferStale)
            {
                Degrade($"{records.Current!.Secondary} was stopped", BlockStatus.Ok, ServeState.Confirming, defers: true);
                confirmed.TrySetResult();
                return false;
            }

            outcome = await RecordStaleAsync(mayRecover: false);
        }

        if (outcome == RecordOutcome.Superseded)
        {
            Fence($"the record names {records.Primary}");
            return false;
        }

        // The record may have been reverted together with this node, or rebuilt from its report. The secondary may be the newer copy.
        VolumeRecord record = records.Current!;
        bool waits = record.SecondaryState == SecondaryState.InSync
            || (isReopened && Lineage.MayBeReverted
                && (Lineage.PeerNode == record.Secondary || Lineage.PeerNodes.Any(record.ReplicatesTo)));
        if (!waits)
        {
            // The previous process may have died after it recorded Stale and before it started the map.
            losses.GiveUpIfMissing();
            await lineage.DegradeAsync([], peerMayHaveLostWrites: false);
        }

        tasks.Assert(Lineage is { Current.IsNone: false } own && own.Term >= Term.Value, "a primary stores its term before it serves");
        tasks.Assert(Lineage.Target.IsNone, "a copy whose resync has not ended never serves");
        serve.TryChange(
            [ServeState.Confirming],
            waits ? ServeState.Waiting : ServeState.Degraded,
            waits ? $"waiting for the secondary {string.Join(" or ", record.Candidates.DefaultIfEmpty(record.Secondary))}"
                : "there is no secondary in sync");
        confirmed.TrySetResult();
        return waits;
    }

    /// <summary>
    /// Polls the record and fences this primary at a newer term. Nothing else stops a primary that the control plane cannot reach, if it is
    /// degraded or a forced failover promoted a third copy. The guest continues while the arbiter does not answer.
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

            // All volumes of a node start polling together. Jitter spreads their reads on the API server.
            TimeSpan wait = PollInterval * JitterOf(options.Uid);
            while (serve.State == state)
            {
                Task ended = await Task.WhenAny(changed, Task.Delay(wait, time, token));
                await ended;
                if (ended == changed)
                {
                    break;
                }

                await (PollInterval == DegradedPollInterval ? options.WaitForPollTurnAsync(token) : Task.CompletedTask);
                await PollRecordAsync();
                await StopTrackingIfSingleAsync();
                wait = PollInterval;
            }
        }
    }

    private async Task PollRecordAsync()
    {
        // An update for another peer may have read the change before this poll.
        PeerReplica[] recorded = [.. peers.All.Where(peer => peer.WasRecordedInSync || records.IsInSync(peer.Link.PeerNode))];
        if (await records.PollAsync(WantsSingleCopy, tasks.Closing) == RecordOutcome.Superseded)
        {
            Fence($"the record names {records.Primary}");
        }

        foreach (PeerReplica peer in recorded.Where(peer => !records.IsInSync(peer.Link.PeerNode)))
        {
            // The copy was removed, or the record was edited or rebuilt. Only a new attach records InSync again.
            PeerFailed(peer, "the record no longer says InSync", BlockStatus.Ok);
            _ = AwaitExcuseAsync(peer);
        }
    }

    private async ValueTask CheckTermAsync(Term callerTerm)
    {
        if (await terms.AcceptAsync(callerTerm) || callerTerm > Term)
        {
            Fence($"this node received a call of {callerTerm}");
        }

        if (serve.State == ServeState.Fenced)
        {
            throw Superseded(serve.Reason);
        }
    }

    /// <summary>Only the control plane names a secondary. A call that is late must not bring back one that was replaced.</summary>
    private async Task RequireNamedAsync(string secondaryNode, CancellationToken token) =>
        RequireRecorded(await records.CheckSecondaryAsync(secondaryNode, token), secondaryNode);

    private async Task RecordSyncingAsync(string secondaryNode, CancellationToken token) =>
        RequireRecorded(await records.SetSyncingAsync(secondaryNode, isPartner: true, token), secondaryNode);

    private async Task RecordInSyncAsync(PeerReplica equal, CancellationToken token)
    {
        tasks.Assert((!lineage.IsTracking && !Lineage.ServedAlone) || equal.IsGone, "a primary ends its map before the record says InSync");
        tasks.Assert(
            !equal.HasLineage || HasCurrentGeneration(equal) || equal.IsGone,
            "the secondary has the primary's generation before the record says InSync");
        string content = equal.HasLineage ? lineage.Record.Current.ToString() : "";
        RequireRecorded(await records.SetInSyncAsync(equal.Link.PeerNode, content, token), equal.Link.PeerNode);
    }

    internal void Fence(string reason)
    {
        if (serve.TryChange(LiveStates, ServeState.Fenced, reason))
        {
            confirmed.TrySetException(Superseded(reason));
            fenced.TrySetResult();
            peers.CloseAll();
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
                string named = string.Join(" and ", records.Current!.Secondaries.Select(copy => copy.Node).DefaultIfEmpty("none"));
                throw Refused($"the record names {named} as the secondary, not {secondaryNode}");
        }
    }

    /// <summary>A value in [0, 1). Does not use string.GetHashCode, which differs between runs and would break replays.</summary>
    private static double JitterOf(VolumeUid uid)
    {
        uint hash = 2166136261; // FNV-1a
        foreach (char letter in uid.Value)
        {
            hash = unchecked((hash ^ letter) * 16777619);
        }

        return hash / (uint.MaxValue + 1.0);
    }

    private ReplicationException Superseded(string reason) => new(ReplicationFault.Superseded, $"{Term} is superseded: {reason}");
}
