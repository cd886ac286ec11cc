using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class PrimaryReplica
{
    /// <summary>Outlives its peer, for the status.</summary>
    private Resync? lastResync;

    /// <summary>The secondary has seen a newer state of this copy. So it must take over, and is never recorded as Stale.</summary>
    private volatile bool isRolledBack;

    /// <summary>Chooses the kind of resync from the requested mode, the record and both lineages.</summary>
    /// <exception cref="ReplicationException">The secondary is rejected.</exception>
    private async Task<ResyncDecision> DecideAsync(IReplicationLink link, AttachMode requested, CancellationToken token)
    {
        LineageReport? peer = await link.ReadLineageAsync(token);
        bool waits = serve.State == ServeState.Waiting;
        VolumeRecord record = records.Current!;
        bool isItsSecondary = record.IsInSync(link.PeerNode);
        if (requested is AttachMode.None or AttachMode.Full && peer is { Record.Current.IsNone: false })
        {
            // These modes compare no lineages, and copy nothing back.
            RequireEveryWrite();
        }

        switch (requested)
        {
            case AttachMode.None when waits && !isItsSecondary:
                throw Refused($"{link.PeerNode} is not the secondary of {record}");
            case AttachMode.None:
                RequireNothingWritten();
                return new(requested, waits ? AttachPlan.Rejoin : AttachPlan.Equal, peer);
            case AttachMode.Recopy when !waits || !isItsSecondary:
                throw Refused($"a recopy needs a secondary that is recorded as InSync, but the record is {record}");
            case AttachMode.Recopy:
                return new(requested, AttachPlan.Rejoin, peer);
            case AttachMode.Full:
                return new(requested, AttachPlan.Full, peer);
            default:
                ResyncDecision decision = await ByLineageAsync(link, peer, waits && isItsSecondary);

                if (decision.Plan is AttachPlan.Rejoin or AttachPlan.Equal
                    || (requested == AttachMode.Auto && !records.HasCandidateBeside(link.PeerNode)))
                {
                    return decision;
                }

                // Another copy in sync may have writes that both of these lack. That one becomes the partner, and this one follows.
                if (records.HasCandidateBeside(link.PeerNode) && !isRolledBack)
                {
                    RequireRecorded(await records.SetOneStaleAsync(link.PeerNode, token), link.PeerNode);
                }

                throw new ReplicationException(
                    ReplicationFault.NeedsResync, $"{link.PeerNode} is not in sync: a {decision.Mode} resync is needed");
        }
    }

    /// <summary>Called a second time after the writes in flight have drained.</summary>
    private void RequireNothingWritten()
    {
        if (outOfSync.HasWrittenDegraded || lineage is { IsTracking: true, DirtyBytes: > 0 })
        {
            throw Refused("writes were acknowledged without the secondary: a full resync is needed");
        }
    }

    private async ValueTask<ResyncDecision> ByLineageAsync(IReplicationLink link, LineageReport? peer, bool isRecordedInSync)
    {
        if (peer is null)
        {
            throw Refused($"{link.PeerNode} tracks no generations. Set the resync mode to None or Full");
        }

        LineageRecord own = lineage.Record;
        (LineageVerdict verdict, bool isReverted) = await JudgeAsync(link.PeerNode, peer, isRecordedInSync);
        bool isPeerReverted = peer.Record.IsRolledBack || own.HasSeenNewer(link.PeerNode, peer.Record);
        IReadOnlyList<int> suspects = own.SuspectsWith(peer);

        // A recopy takes the secondary's content. After an interrupted flush there, that is right only if this copy is no better.
        bool lostWrites = peer.Record.Life != own.PeerLife
            || (peer.Record.HasInterruptedFlush && suspects.Count > 0 && own is { MayBeIncomplete: false, HasInterruptedFlush: false });
        return verdict switch
        {
            // The map and the sync points describe the last peer only. A copy on another node may be a clone of an older state of it.
            _ when verdict == LineageVerdict.Full || (own.PeerNode.Length > 0 && own.PeerNode != link.PeerNode) =>
                Returning(link.PeerNode, peer),

            // One of the two was restored from an old copy. No map names the writes that it has lost.
            _ when isReverted || isPeerReverted => new(AttachMode.Full, AttachPlan.Full, peer),

            LineageVerdict.Same when isRecordedInSync && !lostWrites =>
                new(suspects.Count == 0 ? AttachMode.None : AttachMode.Recopy, AttachPlan.Rejoin, peer, suspects),

            // After a switchover. The record stays InSync, so the former primary remains a failover candidate.
            LineageVerdict.FromBitmap when isRecordedInSync && IsUnchangedSinceBase(peer) => new(AttachMode.None, AttachPlan.Equal, peer),

            // A map that starts at this attach would miss degraded writes that are running now.
            _ when own.Base.IsNone && serve.State != ServeState.Waiting => new(AttachMode.Full, AttachPlan.Full, peer),
            _ => new(AttachMode.Bitmap, AttachPlan.Bitmap, peer),
        };
    }

    /// <exception cref="ReplicationException">The copy must not be overwritten.</exception>
    private async Task<(LineageVerdict Verdict, bool IsReverted)> JudgeAsync(string node, LineageReport peer, bool isRecordedInSync)
    {
        LineageRecord own = lineage.Record;
        LineageDecision found = LineageComparison.Compare(own, peer.Record, options.ForcedTerm);
        string formerNode = own.FormerNodeOf(node, peer.Record);
        long common = own.HasRejoined(formerNode, peer.Record) ? 0 : own.SyncPointWith(formerNode);
        bool isReverted = common > 0 && common < peer.Record.PeerSyncPoint;
        bool isDiscarded = peer.Record.Term < Math.Max(options.ForcedTerm.Value, own.ForcedTerm);
        if ((isReverted && common < peer.Record.CompleteAt && !isDiscarded) || (isRecordedInSync && HasForgottenGuest(own, peer.Record)))
        {
            // A primary that has not served since its start has nothing to lose.
            if (isRecordedInSync || disk.MayBeReverted)
            {
                await NoteRolledBackAsync();
            }

            found = found.Verdict == LineageVerdict.Unrelated ? found : new(
                LineageVerdict.Unrelated,
                $"it has writes that the primary lacks, because the primary was restored from an old copy. {LineageComparison.Advice}");
        }

        return found.Verdict == LineageVerdict.Unrelated
            ? throw new ReplicationException(ReplicationFault.Unrelated, $"{node} is refused: {found.Reason}")
            : (found.Verdict, isReverted);
    }

    /// <summary>
    /// For a copy that the dirty map does not cover. Without an absence, one of several secondaries is compared as a whole, because it
    /// has probably missed little.
    /// </summary>
    private ResyncDecision Returning(string node, LineageReport peer) =>
        (lineage.DifferencesOf(options.Node, node, peer)
            ?? (records.Current!.OtherSecondaries.Count > 0 && !peer.Record.Current.IsNone ? lineage.AllGrains() : null)) is { } differences
            ? new(AttachMode.Bitmap, AttachPlan.Full, peer) { Differences = differences }
            : new(AttachMode.Full, AttachPlan.Full, peer);

    /// <summary>A copy grows only to the size in the record. So the record was reverted together with this node.</summary>
    private bool HasForgottenGrowth(IReplicationLink link) =>
        serve.State == ServeState.Waiting && records.Current is { } record && record.ReplicatesTo(link.PeerNode)
        && link.LengthBytes > Math.Max(LengthBytes, record.MinSizeBytes);

    private Task NoteRolledBackAsync()
    {
        isRolledBack = true;
        return StoreLineageAsync(lineage.NoteRolledBackAsync());
    }

    /// <summary>A primary stores a new guest before its secondary does. So this reveals even a young snapshot.</summary>
    private static bool HasForgottenGuest(LineageRecord own, LineageRecord peer) =>
        own is { HasNewLife: true, SyncPoint: > 0 } && peer.Term == own.Term
        && own.Guests.With(peer.Guests) != own.Guests.With(default);

    private bool IsUnchangedSinceBase(LineageReport peer) =>
        lineage is { DirtyBytes: 0, Record: { ServedAlone: false, AtRisk.Count: 0 } own }
        && peer is { Dirty: null or { CountSet: 0 }, Record: { MayMissWrites: false, ServedAlone: false, Target.IsNone: true } }
        && peer.Record.Current == own.Base;

    private static ReplicationException Refused(string message) => new(ReplicationFault.WrongState, message);

    private Resync NewResync(PeerReplica peer)
    {
        Resync copy = peer.State == PeerState.Recopying
            ? new Recopy(resyncs, peer, repair, Reopening)
            : new ForwardCopy(resyncs, peer, this, freesSpaceFirst: failedResync.WasFull(peer.Link.PeerNode));
        peer.Resync = copy;
        return copy;
    }

    private void StartResync(PeerReplica secondary)
    {
        Resync? copy = secondary.Resync as Resync;
        tasks.Assert(copy is not null, "a resync is prepared before it starts");
        ResyncCompletion = Task.Run(() => ResyncAsync(copy, secondary));
        tasks.Own(ResyncCompletion);
    }

    private async ValueTask<bool> ResyncRangeAsync(BlockRange range)
    {
        if (Attached is not { Resync: Recopy running } secondary)
        {
            return false;
        }

        if (await running.CopyAsync(range))
        {
            return true;
        }

        CopyFailed(secondary, running);
        return false;
    }

    private async Task<bool> ResyncAsync(Resync copy, PeerReplica secondary)
    {
        bool done = false;
        try
        {
            if (!await copy.CopyAllAsync())
            {
                CopyFailed(secondary, copy);
            }
            else
            {
                done = await tasks.GuardAsync(FinishResyncAsync(secondary));
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ReplicationException)
        {
            copy.End(completed: false, e.Message);
            return false;
        }
        catch (IOException e)
        {
            // The secondary is detached, so that it can be attached again.
            copy.End(completed: false, e.Message);
            ForwardFailed($"resync: {e.Message}", BlockStatus.IoError);
            return false;
        }

        if (done && copy is Recopy)
        {
            secondary.TryEnter(PeerState.InSync);
        }

        copy.End(done);
        return done;
    }

    /// <summary>Flushes both disks and takes a checkpoint before it records InSync, so that a failover finds a consistent disk.</summary>
    private async ValueTask<bool> FinishResyncAsync(PeerReplica secondary)
    {
        // A repair that ends during the flushes below is not durable yet.
        bool wasRepairing = outOfSync.LocalFailed is { CountSet: > 0 };
        Moment copied = disk.NowWith(secondary);
        BlockStatus remote = await secondary.Flushes.FlushAsync();
        if (remote != BlockStatus.Ok)
        {
            ForwardFailed($"the final flush of the resync failed on the secondary: {remote}", remote, isFlush: true);
            return false;
        }

        // A guest may wait for the end of a recopy, so a hung flush must cause a failover.
        ValueTask<BlockStatus> flush = disk.Flushes.FlushAsync();
        BlockStatus flushed = await (secondary.Mode == AttachMode.Recopy ? quorum.LocalCalls.WaitAsync(flush) : flush);
        if (flushed != BlockStatus.Ok)
        {
            errors.Report(ReplicationError.PrimaryDisk, flushed, $"the final flush of the resync failed: {flushed}");

            // After a recopy the secondary has the only good copy, so it stays attached and InSync.
            if (secondary.Mode != AttachMode.Recopy)
            {
                Degrade("the primary disk cannot be flushed", flushed, ServeState.Replicating);
            }

            return false;
        }

        tasks.Assert(copied is { IsFlushedHere: true, IsFlushedOnPeer: true }, "a resync flushes both disks before it ends its map");
        if (secondary.Mode == AttachMode.Recopy)
        {
            outOfSync.InDoubt = null;
            verifies.ShareSavedBlocks(secondary);

            // Ranges that this disk could not write are still only on the secondary. Keep them logged in case of another crash.
            if (wasRepairing || outOfSync.LocalFailed is { CountSet: > 0 })
            {
                return !IsRecovering || await FinishAfterRepairAsync(secondary);
            }

            // Store a sync point before the extents in doubt are forgotten. A failure is ignored, because both disks have them now.
            await TryOutdateSnapshotsAsync(secondary);
            losses.Recopied();
            return await EndMapAsync(secondary);
        }

        using Scope turn = await calls.LockAsync(secondary.Stopped);
        try
        {
            await CloseEpochAsync(secondary, secondary.Stopped);
            if (!await EndMapAsync(secondary))
            {
                return false;
            }

            if (!await TryOutdateSnapshotsAsync(secondary))
            {
                SyncPointFailed(secondary, BlockStatus.IoError);
                return false;
            }

            tasks.Assert(copied.IsSettled, "both copies store a sync point after a resync, before the record says InSync");
            tasks.Assert(secondary.CheckpointedChanges >= 0, "a resync ends with a checkpoint before the record says InSync");
            await RecordInSyncAsync(secondary, secondary.Stopped);
            secondary.TryEnter(PeerState.InSync);
            losses.Resynced();
            failedResync.Forget(secondary.Link.PeerNode);
            return serve.State == ServeState.Replicating;
        }
        catch (ReplicationException e) when (e.Fault == ReplicationFault.CheckpointFailed)
        {
            ForwardFailed(e.Message, BlockStatus.IoError);
            return false;
        }
    }

    /// <summary>The guest's flushes wait for this, so a disk that goes on failing causes a failover.</summary>
    private async Task<bool> FinishAfterRepairAsync(PeerReplica secondary)
    {
        long began = time.GetTimestamp();
        while (outOfSync.LocalFailed is { CountSet: > 0 })
        {
            secondary.TryEnter(IsOverdue(began) ? PeerState.Stalled : PeerState.Recopying);
            await Task.Delay(ReadRepair.RepairInterval, time, secondary.Stopped);
        }

        secondary.TryEnter(PeerState.Recopying);
        secondary.Stopped.ThrowIfCancellationRequested();
        return await FinishResyncAsync(secondary);
    }

    /// <summary>Called when the secondary is durably equal, before InSync is recorded.</summary>
    private ValueTask<bool> EndMapAsync(PeerReplica secondary) => tasks.GuardAsync(lineage.TryEndAsync(secondary.Number));

    private void CopyFailed(PeerReplica peer, Resync copy)
    {
        if (copy.FailedStatus != BlockStatus.Ok)
        {
            PeerFailed(peer, $"resync: {copy.Failure}", copy.FailedStatus, copy.HasFailedFlush);
        }
    }
}
