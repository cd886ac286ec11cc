using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Attaches a secondary. The primary checks it, records Syncing before it copies anything, and switches to Replicating while no write is in
/// flight. It records InSync at once or at the end of the resync.
/// </summary>
public sealed partial class PrimaryReplica
{
    private PeerReplica? Attached => peers.Secondary;

    private async ValueTask AttachAsync(Term term, IReplicationLink link, AttachMode mode, CancellationToken token)
    {
        bool isAttached = false;
        try
        {
            await CheckTermAsync(term);
            await calls.WaitAsync(token);
            try
            {
                isAttached = await AttachOneAsync(link, mode, token);
            }
            finally
            {
                calls.Release();
            }
        }
        finally
        {
            if (!isAttached)
            {
                await link.DisposeAsync();
            }
        }
    }

    private async ValueTask DetachAsync(Term term, bool isRequested, CancellationToken token)
    {
        await CheckTermAsync(term);
        await Confirmed.WaitAsync(token);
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
        PeerReplica added = await ForwardToAsync(link, mode, token);
        if (State == ReplicationState.None)
        {
            Enter(ReplicationTransitions.Next(State, ReplicationEvent.Start));
        }

        await BringInSyncAsync(added, token);
        return true;
    }

    /// <summary>Returns when writes are forwarded. If it throws, the caller still owns the link.</summary>
    private async Task<PeerReplica> ForwardToAsync(IReplicationLink link, AttachMode mode, CancellationToken token)
    {
        if (HasForgottenGrowth(link))
        {
            await NoteRolledBackAsync();
        }

        Losses.RequestGrowthIfMissed(link);
        RequireCompatible(link);
        await WaitUntilAttachableAsync(token);
        await RequireNamedAsync(link.PeerNode, token);
        await StoreLineageAsync(lineage is { Record.NextPeer: not null } ? lineage.AdoptIfNextPeerAsync(link.PeerNode) : default);
        ResyncDecision decision = await DecideAsync(link, mode, token);
        LineageAnnouncement? announcement = await BeginAttachAsync(link, decision);
        verifies.IsWanted = lineage is { Record.NeedsVerify: true };
        if (decision.Mode is AttachMode.Full or AttachMode.Bitmap)
        {
            // The attach has marked grains that the activity log does not cover.
            await StoreLineageAsync(lineage?.Activity.RewriteAsync() ?? default);

            // Record Syncing before the first byte, so that a partly copied secondary is never promoted.
            await RecordSyncingAsync(link.PeerNode, token);
        }

        if (announcement is not null && decision.Peer is not null)
        {
            await link.AnnounceAsync(announcement, token);
            await StoreLineageAsync(lineage!.AnnouncedToPeerAsync(decision.Peer.StoresSyncPoints));
        }

        PeerReplica added = new(link, decision, local.LengthBytes, lineage, time)
        {
            Guests = announcement?.Guests ?? default, SyncPoint = announcement?.SyncPoint ?? 0,
        };
        if (decision.Plan == AttachPlan.Rejoin && added.KnowsContent)
        {
            // Before the first write. From here on, a snapshot of either copy from before the restart cannot serve.
            RequireRecorded(await records.SetContentAsync(link.PeerNode, lineage!.Record.Current.ToString(), token), link.PeerNode);
        }

        if (decision.Plan == AttachPlan.Equal && serve.State == ServeState.Waiting)
        {
            // End the map before the first write. A primary that crashes with a map would not recover writes from its secondary.
            await EndMapAsync(added);
        }

        ContinueSequenceOf(decision.Peer);
        await SendGuestsAndSwitchAsync(added, token);
        return added;
    }

    private async Task BringInSyncAsync(PeerReplica added, CancellationToken token)
    {
        tasks.Own(WatchLinkAsync(added));
        if (added.Mode == AttachMode.None)
        {
            // This must follow the switch to Replicating. Only from then on is every acknowledged write on both disks.
            await (lineage?.TryEndAsync(added.Number) ?? new(true));
            if (added.Plan == AttachPlan.Equal && !await TryOutdateSnapshotsAsync(added))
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

    private async Task WaitUntilAttachableAsync(CancellationToken token)
    {
        while (true)
        {
            Task changed = serve.Changed;
            switch (serve.State)
            {
                case ServeState.Degraded or ServeState.Waiting:
                    return;
                case ServeState.Replicating:
                    throw new ReplicationException(
                        ReplicationFault.WrongState, "a secondary is already attached. Detach it first");
                case ServeState.Fenced or ServeState.Closed:
                    throw new ReplicationException(ReplicationFault.Superseded, serve.Reason);
            }

            serve.Demand();
            await Losses.WaitUnlessReopeningAsync(changed, token);
        }
    }

    /// <summary>Stores the dirty map before the announcement is sent. A crash in between then copies too much, never too little.</summary>
    private async Task<LineageAnnouncement?> BeginAttachAsync(IReplicationLink link, ResyncDecision decision)
    {
        if (lineage is null)
        {
            return null;
        }

        try
        {
            long lastLoss = lineage.Record.Losses.LastUnrecovered;
            LineageAnnouncement? announcement = await lineage.BeginAttachAsync(decision.Plan, options.Node, link.PeerNode, decision.Peer);
            Losses.HasGivenUpWrites |= lineage.Record.Losses.LastUnrecovered > lastLoss;
            return announcement;
        }
        catch (IOException e)
        {
            throw NotStored(e);
        }
    }

    private static async Task StoreLineageAsync(ValueTask noted)
    {
        try
        {
            await noted;
        }
        catch (IOException e)
        {
            throw NotStored(e);
        }
    }

    private static ReplicationException NotStored(IOException e) =>
        new(ReplicationFault.Failed, $"the replica's metadata cannot be stored: {e.Message}", inner: e);

    /// <summary>Drains degraded writes before the first write is forwarded. The resync would miss one that is still in flight.</summary>
    private async Task SwitchToReplicatingAsync(PeerReplica added, CancellationToken token)
    {
        gate.Hold();
        try
        {
            await gate.DrainAsync().WaitAsync(token);
            if (added.Mode == AttachMode.None)
            {
                if (outOfSync.HasWrittenDegraded && lineage?.TryMark(new(0, LengthBytes)) == true)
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
                added.Resync = NewResync(added);
                Volatile.Write(ref lastResync, added.Resync);
            }

            if (!serve.TryChange([ServeState.Degraded, ServeState.Waiting], ServeState.Replicating, $"with {added.Link.PeerNode}"))
            {
                peers.Withdraw(added);
                added.Resync?.End(completed: false, serve.Reason);
                throw new ReplicationException(ReplicationFault.WrongState, $"the primary became {serve.State}: {serve.Reason}");
            }
        }
        finally
        {
            gate.Release();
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
        if (added.Mode is AttachMode.Full or AttachMode.Bitmap)
        {
            tasks.Assert(!HasCandidate, "a secondary cannot be promoted while a resync overwrites it");
            tasks.Assert(lineage is not { IsTracking: false }, "a resync has a dirty map");
        }

        pacer.Reset();
        bool isAdded = peers.TryAdd(added);
        tasks.Assert(isAdded, "the former secondary is disconnected before an attach");
        outOfSync.Forget();
        outOfSync.InDoubt = added.InDoubt;
        verifies.ShareSavedBlocks(added);
    }
}
