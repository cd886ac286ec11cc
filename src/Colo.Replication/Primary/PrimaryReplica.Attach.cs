using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Attaches the partner. The primary checks it, records Syncing before it copies anything, and switches to Replicating while no write is in
/// flight. It records InSync at once or at the end of the resync.
/// </summary>
public sealed partial class PrimaryReplica
{
    private PeerReplica? Attached => peers.Partner;

    /// <summary>
    /// Returns when writes are forwarded and any resync has started. See <see cref="ResyncCompletion"/> for its end. The replica owns the
    /// link from this call on, also if it throws.
    /// </summary>
    public async ValueTask AttachSecondaryAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token = default)
    {
        bool isAttached = false;
        try
        {
            await CheckTermAsync(term);
            using Scope turn = await calls.LockAsync(token);
            isAttached = await AttachOneAsync(link, mode, token);
        }
        finally
        {
            if (!isAttached)
            {
                await link.DisposeAsync();
            }
        }
    }

    private async ValueTask DetachAsync(Term term, string node, bool isRequested, CancellationToken token)
    {
        await CheckTermAsync(term);
        await Confirmed.WaitAsync(token);
        if (await TryDetachOneAsync(node, isRequested, token))
        {
            return;
        }

        if (isRequested)
        {
            RequireEveryWrite();
        }

        const string Reason = "the secondary was detached";
        await StopWaitingAsync(Reason, BlockStatus.Ok, token);
        if (isRolledBack)
        {
            throw Refused(CopyFault.OlderCopy.Message);
        }

        await DegradeAndWaitAsync(Reason, token);
    }

    private async Task<bool> AttachOneAsync(IReplicationLink link, AttachMode mode, CancellationToken token)
    {
        if (State == ReplicationState.Done)
        {
            return false;
        }

        await Confirmed.WaitAsync(token);
        if (serve.State == ServeState.Replicating)
        {
            await AttachFurtherAsync(link, mode, token);
            return true;
        }

        (PeerReplica added, AttachPlan plan) = await ForwardToAsync(link, mode, token);
        if (State == ReplicationState.None)
        {
            Enter(ReplicationTransitions.Next(State, ReplicationEvent.Start));
        }

        await BringInSyncAsync(added, plan, token);
        return true;
    }

    /// <summary>Returns when writes are forwarded. If it throws, the caller still owns the link.</summary>
    private async Task<(PeerReplica, AttachPlan)> ForwardToAsync(IReplicationLink link, AttachMode mode, CancellationToken token)
    {
        if (HasForgottenGrowth(link))
        {
            await NoteRolledBackAsync();
        }

        RequestGrowthIfMissed(link);
        RequireCompatible(link);
        await WaitForStateAsync(state => state is ServeState.Degraded or ServeState.Waiting, token);
        await RequireNamedAsync(link.PeerNode, token);
        await StoreLineageAsync(lineage.Record.FurtherPeers.Count > 0 ? lineage.PairWithAsync(link.PeerNode) : default);
        ResyncDecision decision = await DecideAsync(link, mode, token);
        if (records.HasCandidateBeside(link.PeerNode))
        {
            // The others will miss the new generation and the next write. They return as further peers.
            RequireRecorded(await records.KeepOnlyAsync(link.PeerNode, token), link.PeerNode);
        }

        LineageAnnouncement announcement = await BeginAttachAsync(link, decision);
        if (decision.Mode is AttachMode.Full or AttachMode.Bitmap)
        {
            // The attach has marked grains that the activity log does not cover.
            await StoreLineageAsync(lineage.Activity.RewriteAsync());
            tasks.Assert(lineage.Record.Suspects is [], "the dirty map has the extents in doubt before a resync copies");
            tasks.Assert(decision.Mode != AttachMode.Full || lineage.Dirty.IsAllSet(new(0, LengthBytes)), "a full copy marks every grain");

            // Record Syncing before the first byte, so that a partly copied secondary is never promoted.
            await RecordSyncingAsync(link.PeerNode, token);
        }

        if (decision.Peer is not null)
        {
            await link.AnnounceAsync(announcement, token);
            await StoreLineageAsync(lineage.AnnouncedToPeerAsync());
        }

        PeerReplica added = NewPeer(link, decision, announcement);
        if (decision.Plan == AttachPlan.Rejoin && added.HasLineage)
        {
            // Before the first write. From here on, a snapshot of either copy from before the restart cannot serve.
            RequireRecorded(await records.SetContentAsync(link.PeerNode, lineage.Record.Current.ToString(), token), link.PeerNode);
            tasks.Assert(
                records.Current!.Content == lineage.Record.Current.ToString() || !records.HasCandidate,
                "the record names the new generation before a restarted primary forwards a write");
        }

        if (decision.Plan == AttachPlan.Equal && serve.State == ServeState.Waiting)
        {
            // End the map before the first write. A primary that crashes with a map would not recover writes from its secondary.
            await EndMapAsync(added);
        }

        ContinueSequenceOf(decision.Peer);
        await SendGuestsAndSwitchAsync(added, token);
        return (added, decision.Plan);
    }

    private PeerReplica NewPeer(IReplicationLink link, ResyncDecision decision, LineageAnnouncement announced) =>
        new(link, decision, timeouts, tasks)
        {
            Number = lineage.CurrentAttachment,
            Guests = announced.Guests,
            SyncPoint = announced.SyncPoint,
            ToCopy = decision.GrainsToCopy(lineage),
            RolledBackBytes = decision.RolledBackBytes(lineage),
        };

    private async Task BringInSyncAsync(PeerReplica added, AttachPlan plan, CancellationToken token)
    {
        tasks.Own(WatchLinkAsync(added));
        if (added.Mode == AttachMode.None)
        {
            // This must follow the switch to Replicating. Only from then on is every acknowledged write on both disks.
            await EndMapAsync(added);
            if (plan == AttachPlan.Equal && !await TryOutdateSnapshotsAsync(added))
            {
                SyncPointFailed(added, BlockStatus.IoError);
                throw new ReplicationException(ReplicationFault.Failed, $"the secondary was lost during the attach: {serve.Reason}");
            }

            await RecordInSyncAtOnceAsync(added, token);
        }
        else
        {
            StartResync(added);
        }
    }

    /// <summary>A larger secondary cannot be attached, but it may have writes that this disk has lost.</summary>
    private void RequestGrowthIfMissed(IReplicationLink link)
    {
        if (serve.State == ServeState.Waiting && records.Current is { } record && record.ReplicatesTo(link.PeerNode)
            && link.LengthBytes > LengthBytes && link.LengthBytes <= record.MinSizeBytes)
        {
            Reopening.SizeBytes = link.LengthBytes;
            Reopening.Request();
        }
    }

    private void RequireCompatible(IReplicationLink link)
    {
        if (link.LengthBytes != local.LengthBytes)
        {
            throw new ReplicationException(
                ReplicationFault.Mismatch,
                $"the secondary disk has {link.LengthBytes} bytes, the primary disk {local.LengthBytes}");
        }

        if (link.Capabilities.IsReadOnly || link.Capabilities.MinimumBlockBytes > local.Capabilities.MinimumBlockBytes)
        {
            throw new ReplicationException(
                ReplicationFault.Mismatch,
                $"the secondary disk is read-only, or takes only multiples of {link.Capabilities.MinimumBlockBytes} bytes");
        }
    }

    /// <summary>Ends a deferral of Stale. Fails if a reopen is requested, because the owner cannot reopen during a call.</summary>
    private async Task<ServeState> WaitForStateAsync(Predicate<ServeState> isWanted, CancellationToken token)
    {
        while (true)
        {
            Task changed = serve.Changed;
            ServeState state = serve.State;
            if (isWanted(state))
            {
                return state;
            }

            if (state is ServeState.Fenced or ServeState.Closed)
            {
                throw new ReplicationException(ReplicationFault.Superseded, serve.Reason);
            }

            serve.Demand();
            if (await Task.WhenAny(changed, Reopening.Requested).WaitAsync(token) != changed)
            {
                throw Refused("the primary is being reopened to recover lost writes. Try again");
            }
        }
    }

    /// <summary>Stores the dirty map before the announcement is sent. A crash in between then copies too much, never too little.</summary>
    private async Task<LineageAnnouncement> BeginAttachAsync(IReplicationLink link, ResyncDecision decision)
    {
        LineageRecord before = lineage.Record;
        Task<LineageAnnouncement> begun =
            lineage.BeginAttachAsync(decision.Plan, options.Node, link.PeerNode, decision.Peer, decision.Differences).AsTask();
        await StoreLineageAsync(new(begun));
        losses.NoteChangeSince(before);
        lineage.Absent.KeepOnly(node => node != link.PeerNode && records.Current!.ReplicatesTo(node));
        return await begun;
    }

    private async Task StoreLineageAsync(ValueTask noted)
    {
        try
        {
            await tasks.GuardAsync(noted);
        }
        catch (IOException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the replica's metadata cannot be stored: {e.Message}", inner: e);
        }
    }

    /// <summary>Drains degraded writes before the first write is forwarded. The resync would miss one that is still in flight.</summary>
    private async Task SwitchToReplicatingAsync(PeerReplica added, CancellationToken token)
    {
        using Scope held = gate.HoldScope();
        await gate.DrainAsync().WaitAsync(token);
        if (added.Mode == AttachMode.None)
        {
            if (outOfSync.HasWrittenDegraded && lineage.TryMark(new(0, LengthBytes)))
            {
                // The map began during this attach, and may lack that write.
                await StoreLineageAsync(lineage.SyncMarksAsync());
            }

            RequireNothingWritten();
        }

        AddSecondary(added);
        if (added.Mode != AttachMode.None)
        {
            // Create the copy before the switch, which releases reads that use it.
            Volatile.Write(ref lastResync, NewResync(added));
        }

        if (!serve.TryChange([ServeState.Degraded, ServeState.Waiting], ServeState.Replicating, $"with {added.Link.PeerNode}"))
        {
            peers.Withdraw(added);
            added.Resync?.End(completed: false, serve.Reason);
            throw new ReplicationException(ReplicationFault.WrongState, $"the primary became {serve.State}: {serve.Reason}");
        }
    }

    /// <summary>Detects a lost link while the guest is idle.</summary>
    private async Task WatchLinkAsync(PeerReplica watched)
    {
        Task<string> lost = watched.Link.Lost;
        Task stopped = Task.Delay(Timeout.InfiniteTimeSpan, time, watched.Stopped);
        if (await Task.WhenAny(lost, stopped) == lost)
        {
            string reason = lost.IsCompletedSuccessfully ? await lost : "the link failed";
            PeerFailed(watched, $"the link to {watched.Link.PeerNode} is lost: {reason}", BlockStatus.IoError);
        }
    }

    private async Task RecordInSyncAtOnceAsync(PeerReplica added, CancellationToken token)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, added.Stopped);
        try
        {
            await RecordInSyncAsync(added, either.Token);
        }
        catch (OperationCanceledException) when (added.Stopped.IsCancellationRequested)
        {
            throw new ReplicationException(
                ReplicationFault.Failed, $"the secondary was lost during the attach: {serve.Reason}", errors.First);
        }
    }

    /// <summary>Called with the gate held and drained, before the state becomes Replicating.</summary>
    private void AddSecondary(PeerReplica added)
    {
        LineageRecord own = lineage.Record;
        tasks.Assert(own.Attached && own.PeerNode == added.Link.PeerNode, "a primary stores its secondary before it forwards a write");
        tasks.Assert(!added.HasLineage || HasCurrentGeneration(added), "both copies store the generation before the first forward");
        tasks.Assert(added.SyncPoint == own.SyncPoint, "both copies begin an attach at the same sync point");
        if (added.State == PeerState.Resyncing)
        {
            tasks.Assert(!records.HasCandidate, "a secondary cannot be promoted while a resync overwrites it");
            tasks.Assert(lineage.IsTracking, "a resync has a dirty map");
        }
        else
        {
            tasks.Assert(!outOfSync.HasWrittenDegraded, "a secondary counts as complete only if no write was acknowledged without it");
        }

        tasks.Assert(!records.HasCandidateBeside(added.Link.PeerNode), "every copy that can be promoted gets each write");
        departures.TryRemove(added.Link.PeerNode, out _);
        pacer.Reset();
        bool isAdded = peers.TryAdd(added);
        tasks.Assert(isAdded, "the former secondary is disconnected before an attach");
        outOfSync.Forget();
        outOfSync.InDoubt = added.InDoubt;
        verifies.ShareSavedBlocks(added);
    }

    private bool HasCurrentGeneration(PeerReplica peer) =>
        lineage.Record is { Copies: [var latest, ..] } own && (latest.Node, latest.Content) == (peer.Link.PeerNode, own.Current);
}
