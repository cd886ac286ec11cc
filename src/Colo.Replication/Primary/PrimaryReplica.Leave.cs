using System.Collections.Concurrent;
using Colo.Blocks;

namespace Colo.Replication;

// Handles the failure of a peer. Only the loss of the last one in sync degrades the primary. See COPIES.md.
public sealed partial class PrimaryReplica
{
    private readonly ConcurrentDictionary<string, string> departures = new(StringComparer.Ordinal);

    /// <summary>Null unless requests wait for the record, which must first show that a failed peer is Stale.</summary>
    internal string? LeaveReason =>
        peers.Leaving is { Link.PeerNode: var node } && !DefersLeave ? ReasonOfDeparture(node) ?? $"{node} is leaving" : null;

    /// <inheritdoc cref="ArbiterClient.StaysInSync"/>
    internal bool StaysInSync(string node) => records.StaysInSync(node);

    /// <summary>Null unless that copy has left while another one stayed.</summary>
    internal string? ReasonOfDeparture(string node) => departures.GetValueOrDefault(node);

    void IPeerOwner.PeerFailed(PeerReplica peer, string reason, BlockStatus status, bool isFlush) =>
        PeerFailed(peer, reason, status, isFlush);

    /// <summary>Called on the I/O path. Ignores a former peer, whose requests may end late.</summary>
    /// <param name="status">Ok for a requested detach.</param>
    private void PeerFailed(PeerReplica peer, string reason, BlockStatus status, bool isFlush = false)
    {
        if (peer.IsGone)
        {
            return;
        }

        bool isDiskError = status is not (BlockStatus.Shutdown or BlockStatus.Ok) && !peer.Link.Lost.IsCompleted;
        peer.HasFailedFlush |= isFlush && isDiskError;
        if (peer.State is PeerState.Resyncing or PeerState.Copying
            && (status == BlockStatus.NoSpace || peer.HasFailedFlush || (isDiskError && !records.IsInSync(peer.Link.PeerNode))))
        {
            failedResync.Note(peer, status, reason);
        }

        bool isOrderly = IsOrderlyLoss(peer);
        bool isClosing = defaultConnection.HasEnded || (isOrderly && timeouts.IsHandingOver);
        if (peers.TryDrop(peer))
        {
            departures[peer.Link.PeerNode] = reason;
        }
        else if (serve.State == ServeState.Replicating && !isClosing && peers.TryLeave(peer, records.IsInSync) is { } kept)
        {
            departures[peer.Link.PeerNode] = reason;
            tasks.Own(Task.Run(() => ContinueWithAsync(kept, reason, defers: isOrderly)));
        }
        else if (!peer.IsGone)
        {
            Degrade(reason, status, ServeState.Replicating, defers: isOrderly);
        }
    }

    /// <summary>Records the others as Stale, then begins a generation that they never had, then releases the requests.</summary>
    private async Task ContinueWithAsync(PeerReplica kept, string reason, bool defers)
    {
        string node = kept.Link.PeerNode;
        using ITimer overdue = tasks.CreateTimer(time, () => serve.HoldReadsWhile(() => peers.Leaving is not null), HoldReadsAfter);
        try
        {
            await (defers ? DeferLeaveAsync(kept) : Task.CompletedTask);

            // If the peers fail together, they stay candidates until the primary has shown that it can serve alone.
            if (!await ProbeAsync(kept))
            {
                return;
            }

            RequireKept(await records.KeepOnlyAsync(node, kept.Stopped));
            await WhileLineageRestsAsync(kept, () => BeginGenerationWithAsync(kept), kept.Stopped);
            RequireKept(await records.SetContentAsync(node, Lineage.Copies[0].Content.ToString(), kept.Stopped));
        }
        catch (Exception e) when (!OwnedTasks.IsBug(e))
        {
            PeerFailed(kept, $"{reason}. The primary cannot continue with {node}: {e.Message}", BlockStatus.Shutdown);
            return;
        }

        tasks.Assert(
            !records.HasCandidateBeside(node) || kept.IsGone, "a primary continues without a peer only if that cannot be promoted");

        // The change of the state also wakes the reads.
        peers.ExcuseLeaving(kept);
        serve.TryChange([ServeState.Replicating], ServeState.Replicating, $"with {node}. {reason}");

        // The record may have been rebuilt or edited meanwhile.
        void RequireKept(RecordOutcome outcome)
        {
            RequireRecorded(outcome, node);
            if (!records.IsInSync(node))
            {
                throw Refused("the record no longer says InSync");
            }
        }
    }

    private async Task BeginGenerationWithAsync(PeerReplica kept)
    {
        LineageReport? report = await kept.Link.ReadLineageAsync(kept.Stopped);
        GenerationId shared = Lineage.Current;
        LineageAnnouncement announcement = await lineage.ContinueWithAsync(kept.Number, options.Node, kept.Link.PeerNode, report);
        tasks.Assert(announcement.To != shared, "a primary continues with a generation that the leaving peers never had");
        await kept.Link.AnnounceAsync(announcement, kept.Stopped);
        await lineage.AnnouncedToPeerAsync(kept.Number);
    }

    private Task<bool> AwaitExcuseAsync(PeerReplica peer)
    {
        peer.IsAwaited = true;
        serve.Demand();
        return peer.Excused.Task;
    }

    private void BeginAbsence(PeerReplica peer) => lineage.BeginAbsence(
        peer.Link.PeerNode,
        peer.SyncPoint,
        peer.ResyncedFrom is { } name ? (name, peer.ToCopy!) : null,
        () => [.. Doubtful(), .. peer.Unreadable,
            .. ActivityLog.RangesOf(peer.HasFailedFlush ? lineage.Activity.HotOrCooling() : [], LengthBytes)]);

    /// <summary>Gives up one copy while another one stays. False if that copy is the only one that counts.</summary>
    private async Task<bool> TryDetachOneAsync(string node, bool isRequested, CancellationToken token)
    {
        if (node.Length == 0 || !(records.HasCandidateBeside(node) || (Attached is { } partner && partner.Link.PeerNode != node)))
        {
            return false;
        }

        using Scope turn = await calls.LockAsync(token);
        if (peers.On(node) is { } peer)
        {
            PeerFailed(peer, $"{node} was detached", BlockStatus.Ok);
            await AwaitExcuseAsync(peer).WaitAsync(token);
        }
        else if (records.IsInSync(node) && !isRolledBack)
        {
            if (isRequested)
            {
                RequireEveryWrite();
            }

            RequireRecorded(await records.SetOneStaleAsync(node, token), node);
        }

        return !isRolledBack && !records.IsInSync(node);
    }
}
