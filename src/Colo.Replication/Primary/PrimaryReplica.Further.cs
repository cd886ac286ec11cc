using Colo.Blocks;

namespace Colo.Replication;

// Brings a further peer in sync while the partner stays so. See COPIES.md.
public sealed partial class PrimaryReplica
{
    /// <summary>The partner comes first.</summary>
    internal IEnumerable<PeerProgress> Peers => peers.All.Where(peer => !peer.IsGone)
        .Select(peer => new PeerProgress(
            peer.Link.PeerNode, peer.Mode, peer.IsComplete && records.IsInSync(peer.Link.PeerNode), peer.Resync?.Progress));

    /// <summary>Null if it is unknown. The dirty map counts for the copies that it covers.</summary>
    internal long? BytesMissingOn(string node) =>
        lineage.Absent.Of(node)?.Changed.SetBytes ?? (Lineage.PeerNodes.Contains(node) ? BytesOutOfSync : null);

    /// <summary>Returns when the copy has started. If it throws, the caller still owns the link.</summary>
    private async Task AttachFurtherAsync(IReplicationLink link, AttachMode mode, CancellationToken token)
    {
        string node = link.PeerNode;
        serve.Demand();
        PeerReplica partner = peers.On(node) is null ? RequirePartner() : throw Refused("a secondary is already attached. Detach it first");
        partner.WasRecordedInSync = true;
        RequireCompatible(link);
        await RequireNamedAsync(node, token);
        LineageReport report = await link.ReadLineageAsync(token) ?? throw Refused($"{node} tracks no generations");
        await (mode == AttachMode.Full ? Task.CompletedTask : JudgeAsync(node, report, isRecordedInSync: false));
        ResyncDecision decision = mode == AttachMode.Full ? new(AttachMode.Full, AttachPlan.Full, report) : Returning(node, report);
        RequireRecorded(await records.SetSyncingAsync(node, isPartner: false, token), node);
        decision = decision with { Plan = AttachPlan.Further, Differences = decision.Differences ?? lineage.AllGrains() };
        try
        {
            await WhileLineageRestsAsync(partner, () => AddFurtherAsync(link, decision, partner, token), token);
        }
        catch (IOException e)
        {
            throw new ReplicationException(ReplicationFault.Failed, $"the replica's metadata cannot be stored: {e.Message}", inner: e);
        }
    }

    /// <summary>A further peer is copied from this disk, which must therefore have every write.</summary>
    private PeerReplica RequirePartner()
    {
        RequireEveryWrite();
        return serve.State == ServeState.Replicating && outOfSync.InDoubt is null && peers.Leaving is null
            && Attached is { State: PeerState.InSync, HasLineage: true } partner && records.IsInSync(partner.Link.PeerNode)
                ? partner
                : throw Refused("a secondary is already attached. A further one must wait until that is in sync");
    }

    /// <summary>An announcement carries the sync point and the guests. Neither may change until its receiver gets the changes.</summary>
    private async Task WhileLineageRestsAsync(PeerReplica partner, Func<Task> announce, CancellationToken token)
    {
        using Scope guestsTurn = await storingGuests.LockAsync(token);
        using Scope syncPointTurn = await partner.StoringSyncPoint.LockAsync(token);

        // This writes only if the last attempt has failed. A copy that can be promoted must not lack a number that is stored here.
        bool mayStore = peers.Leaving is null || !records.HasCandidateBeside(partner.Link.PeerNode);
        await tasks.GuardAsync(
            mayStore ? lineage.TryStoreSyncPointAsync(partner.Number, partner.SyncPoint) : throw Refused("a copy is leaving"));
        await tasks.GuardAsync(new ValueTask(announce()));
    }

    private async Task AddFurtherAsync(IReplicationLink link, ResyncDecision decision, PeerReplica partner, CancellationToken token)
    {
        LineageReport report = decision.Peer!;
        LineageAnnouncement announcement =
            await lineage.BeginFurtherAttachAsync(partner.Number, options.Node, link.PeerNode, report, decision.Differences!);
        await link.AnnounceAsync(announcement, token);
        PeerReplica added = NewPeer(link, decision, announcement);
        (added.StoringSyncPoint, added.ResyncedFrom) = (partner.StoringSyncPoint, announcement.From);
        Resync copy;

        // The copy skips holes without a lock, so it would miss a write that is in flight now.
        using (gate.HoldScope())
        {
            if (!await TryDrainAsync(partner, token) || RequirePartner() != partner)
            {
                throw Refused($"the attach was interrupted ({serve.State}: {serve.Reason})");
            }

            copy = NewResync(added);
            lineage.Absent.End(link.PeerNode);
            if (!peers.TryAdd(added, partner))
            {
                throw Refused("another copy was lost during the attach");
            }
        }

        tasks.Assert(added.SyncPoint >= partner.SyncPoint, "a further peer begins at the sync point of the partner");
        ContinueSequenceOf(report);
        departures.TryRemove(link.PeerNode, out _);
        pacer.Reset();
        tasks.Own(WatchLinkAsync(added));
        verifies.ShareSavedBlocks(added);
        bool mayBeReverted = decision.Mode != AttachMode.Full
            && report.Record is { HasNewLife: true } or { NeedsVerify: true } or { MayMissWrites: true };
        ResyncCompletion = Task.Run(() => CatchUpAsync(added, copy, mayBeReverted), CancellationToken.None);
        tasks.Own(ResyncCompletion);
    }

    /// <summary>
    /// The caller holds the gate. False if a bound peer has failed, because requests may wait for the caller's locks then.
    /// </summary>
    private async Task<bool> TryDrainAsync(PeerReplica partner, CancellationToken token)
    {
        using CancellationTokenSource any = CancellationTokenSource.CreateLinkedTokenSource(
            [token, .. peers.Beside(partner).Where(peer => peer.IsBound).Select(peer => peer.Stopped)]);
        await gate.DrainAsync().WaitAsync(any.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return !any.IsCancellationRequested;
    }

    private async Task<bool> CatchUpAsync(PeerReplica peer, Resync copy, bool needsVerify)
    {
        string? failure = "the copy could not be flushed";
        try
        {
            // After a failed writeback a disk returns older content, and only a flush reveals that.
            if (await copy.CopyAllAsync() && await FlushAllAsync(peer))
            {
                await tasks.GuardAsync(new ValueTask(BindAsync(peer, needsVerify)));
                failure = null;
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ReplicationException or IOException)
        {
            failure = e.Message;
        }

        CopyFailed(peer, copy);
        if (failure is not null)
        {
            PeerFailed(peer, $"resync: {failure}", BlockStatus.Shutdown);
        }

        copy.End(failure is null, failure);
        await (failure is null ? CompleteJournalsAsync(peer) : Task.CompletedTask);
        return failure is null;
    }

    /// <summary>The checkpoint gives the peer the current generation. So it is bound first, and a later failure begins a new one.</summary>
    private async Task BindAsync(PeerReplica peer, bool needsVerify)
    {
        string node = peer.Link.PeerNode;
        using Scope turn = await calls.LockAsync(peer.Stopped);
        if (!peers.TryBind(peer))
        {
            throw Refused($"{node} was lost at the end of its resync");
        }

        await CloseEpochAsync(peer, peer.Stopped);
        peer.ResyncedFrom = null;
        await lineage.NoteFurtherPeerAsync(new(node, peer.Life), needsVerify, () => !peer.IsGone);
        Array.ForEach(needsVerify ? peers.Beside(peer) : [], each => each.IsVerified = false);
        tasks.Assert(Lineage.PeerNodes.Contains(node) || peer.IsGone, "a primary stores a further peer before the record says InSync");
        RequireRecorded(await records.SetInSyncAsync(node, Lineage.Current.ToString(), peer.Stopped), node);
        peer.WasRecordedInSync = true;
        failedResync.Forget(node);
    }

    /// <summary>
    /// After a failover, only complete journals spare the survivors a comparison of their whole disks. That takes three sync points, and
    /// an idle volume would get none.
    /// </summary>
    private async Task CompleteJournalsAsync(PeerReplica peer)
    {
        bool isDrained = false;
        if (await TryStoreSyncPointAsync(peer))
        {
            using Scope held = gate.HoldScope();
            isDrained = await TryDrainAsync(peer, tasks.Closing);
        }

        _ = isDrained && Attached is { } partner && await FlushAndStoreSyncPointAsync(partner) && await TryStoreSyncPointAsync(partner);
    }
}

/// <param name="IsInSync">Its resync has ended, and the record says so.</param>
internal sealed record PeerProgress(string Node, AttachMode Mode, bool IsInSync, ResyncProgress? Resync);
