using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Builds the next secondary while the present one stays in sync. See README.md, "Moving the secondary". The owner makes one of these calls
/// at a time, and checks each against the record.
/// </summary>
public sealed partial class PrimaryReplica
{
    private readonly FailedResync failedMove;

    /// <summary>Null unless a further peer is attached.</summary>
    internal MoveProgress? Move => peers.Next is not { } next ? null : new(
        next.Link.PeerNode, next.IsBound ? MoveState.Bound : next.IsComplete ? MoveState.Copied : MoveState.Copying, next.Resync?.Progress);

    internal string? ReasonToDelayMoveTo(string node) => failedMove.ReasonToWait(node);

    /// <summary>Returns when the copy has started. The replica owns the link, also if this throws.</summary>
    internal async Task BeginMoveAsync(IReplicationLink link, CancellationToken token)
    {
        PeerReplica? added = null;
        try
        {
            PeerReplica secondary = RequireMovable();
            RequireCompatible(link);
            LineageReport report = await link.ReadLineageAsync(token) ?? throw Refused($"{link.PeerNode} tracks no generations");
            if (LineageComparison.Compare(lineage.Record, report.Record, options.ForcedTerm) is { Verdict: LineageVerdict.Unrelated } no)
            {
                throw new ReplicationException(ReplicationFault.Unrelated, $"{link.PeerNode} is refused: {no.Reason}");
            }

            await WhileLineageRestsAsync(secondary, async () => added = await AddNextAsync(link, report, secondary, token), token);
        }
        finally
        {
            await (added is null ? link.DisposeAsync() : ValueTask.CompletedTask);
        }
    }

    /// <summary>
    /// Completes the next secondary. From the return on, the record may name it. So no write is acknowledged without it until the record
    /// has changed.
    /// </summary>
    internal async Task BindNextAsync(string node, CancellationToken token)
    {
        using Scope turn = await calls.LockAsync(token);
        PeerReplica secondary = RequireMovable();
        if (peers.Next is not { IsComplete: true } next || next.Link.PeerNode != node)
        {
            throw Refused($"the copy to {node} is not complete");
        }

        if (!next.IsBound && !await TryCompleteAsync(next))
        {
            // It may have reached the current generation, and misses writes from now on.
            await ContinueWithAsync(secondary, token);
            throw new ReplicationException(ReplicationFault.Failed, $"{node} was lost at the end of its copy");
        }

        await StoreLineageAsync(lineage.NoteNextPeerAsync(next.Number, new(node, next.Life)));
        tasks.Assert(Lineage.NextPeer?.Node == node || next.IsGone, "a primary stores the next secondary before the record may name it");
        RequireMovable();
    }

    /// <summary>Keeps only the peer that the record names as the secondary. That ends a move, or cancels it.</summary>
    internal async Task EndMoveAsync(string recorded, CancellationToken token)
    {
        using Scope turn = await calls.LockAsync(token);
        if (peers.Next is { } next)
        {
            peers.TryDrop(next);
        }

        if (peers.All.FirstOrDefault(peer => peer.Link.PeerNode == recorded) is not { } kept)
        {
            Degrade($"the record names {recorded} as the secondary", BlockStatus.Ok, ServeState.Replicating);
        }
        else if (peers.Next is not null)
        {
            failedMove.Forget();
            await ContinueWithAsync(kept, token);
        }
    }

    /// <summary>The new copy is read from this disk, which must therefore have every write.</summary>
    private PeerReplica RequireMovable()
    {
        RequireEveryWrite();
        return CompleteSecondary is not null && IsRecordedInSync && outOfSync.InDoubt is null
            && Attached is { IsComplete: true, HasLineage: true } secondary
                ? secondary
                : throw Refused("a move needs a secondary that is attached and in sync");
    }

    /// <summary>An announcement carries the sync point and the guests. Neither may change until its receiver gets the changes.</summary>
    private async Task WhileLineageRestsAsync(PeerReplica peer, Func<Task> announce, CancellationToken token)
    {
        using Scope guestsTurn = await storingGuests.LockAsync(token);
        using Scope syncPointTurn = await peer.StoringSyncPoint.LockAsync(token);
        // This writes only if the last attempt has failed.
        await tasks.GuardAsync(lineage.TryStoreSyncPointAsync(peer.Number, peer.SyncPoint));
        await tasks.GuardAsync(new ValueTask(announce()));
    }

    private async Task<PeerReplica> AddNextAsync(
        IReplicationLink link, LineageReport report, PeerReplica secondary, CancellationToken token)
    {
        LineageAnnouncement announcement = lineage.AnnouncementForNextPeer(options.Node, report);
        await link.AnnounceAsync(announcement, token);
        PeerReplica next = NewPeer(link, new(AttachMode.Full, AttachPlan.Move, report), announcement);
        next.StoringSyncPoint = secondary.StoringSyncPoint;
        Resync copy = NewResync(next);

        // The copy skips holes without a lock, so it would miss a write that is in flight now.
        await ChangePeersAsync(secondary, () => RequireMovable() == secondary && peers.TryAdd(next, secondary), token);
        tasks.Assert(next.Number == secondary.Number, "a move begins while its secondary stays attached");
        tasks.Assert(next.SyncPoint >= secondary.SyncPoint, "a further peer begins at the sync point of the secondary");
        pacer.Reset();
        tasks.Own(WatchLinkAsync(next));
        verifies.ShareSavedBlocks(next);
        tasks.Own(Task.Run(() => CopyToNextAsync(next, copy), CancellationToken.None));
        return next;
    }

    private async Task ChangePeersAsync(PeerReplica staying, Func<bool> tryChange, CancellationToken token)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, staying.Stopped);
        using Scope held = gate.HoldScope();
        await gate.DrainAsync().WaitAsync(either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (either.IsCancellationRequested || !tryChange())
        {
            throw Refused($"the move was interrupted ({serve.State}: {serve.Reason})");
        }
    }

    private async Task CopyToNextAsync(PeerReplica next, Resync copy)
    {
        bool isCopied = false;
        try
        {
            // After a failed writeback a disk returns older content, and only a flush reveals that.
            isCopied = await copy.CopyAllAsync() && await FlushAllAsync(next) && next.TryEnter(PeerState.Copied);
        }
        finally
        {
            CopyFailed(next, copy);
            if (!isCopied)
            {
                PeerFailed(next, "the copy could not be flushed", BlockStatus.IoError);
            }

            copy.End(isCopied);
        }
    }

    /// <summary>A resync ends with a checkpoint. Until then, not even a forced failover promotes the copy.</summary>
    private async Task<bool> TryCompleteAsync(PeerReplica next)
    {
        try
        {
            await CloseEpochAsync(next, next.Stopped);
        }
        catch (ReplicationException e)
        {
            PeerFailed(next, e.Message, BlockStatus.IoError);
        }

        tasks.Assert(next.CheckpointedChanges >= 0 || next.IsGone, "a further peer is bound only after its checkpoint");
        return peers.TryBind(next);
    }

    /// <summary>The other peer has the current generation. So a new one begins, which shows that its copy is outdated.</summary>
    private async Task ContinueWithAsync(PeerReplica kept, CancellationToken token)
    {
        string node = kept.Link.PeerNode;
        try
        {
            await WhileLineageRestsAsync(kept, () => BeginGenerationWithAsync(kept), kept.Stopped);
        }
        catch (Exception e) when (!OwnedTasks.IsBug(e))
        {
            // A degrade begins a generation too.
            PeerFailed(kept, $"the move could not be ended: {e.Message}", BlockStatus.IoError);
            throw new ReplicationException(ReplicationFault.Failed, $"{node} was lost at the end of the move: {e.Message}", inner: e);
        }

        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, kept.Stopped);
        try
        {
            RequireRecorded(await records.SetContentAsync(node, lineage.Record.Copies[0].Content.ToString(), either.Token), node);
        }
        catch (OperationCanceledException) when (kept.Stopped.IsCancellationRequested)
        {
            // The move has ended. The next attach records the generation.
        }
    }

    private async Task BeginGenerationWithAsync(PeerReplica kept)
    {
        string node = kept.Link.PeerNode;
        LineageReport? report = await kept.Link.ReadLineageAsync(kept.Stopped);
        GenerationId shared = Lineage.Current;
        LineageAnnouncement announcement = await lineage.EndMoveAsync(kept.Number, options.Node, node, report);
        tasks.Assert(kept.IsBound, "only a bound peer remains after a move");
        tasks.Assert(announcement.To != shared, "a move ends with a generation that the other peer never had");
        await ChangePeersAsync(kept, () => peers.TryKeepOnly(kept), kept.Stopped);

        // This also wakes a read that the other peer has not answered.
        serve.TryChange([ServeState.Replicating], ServeState.Replicating, $"with {node}");
        await kept.Link.AnnounceAsync(announcement, kept.Stopped);
        await lineage.AnnouncedToPeerAsync(kept.Number);
    }

    /// <summary>The local disk may have returned older content than the guest has written.</summary>
    private void DropIncompleteCopy()
    {
        if (peers.Next is { } next)
        {
            peers.TryDrop(next);
        }
    }
}

internal sealed record MoveProgress(string Node, MoveState State, ResyncProgress? Copy);
