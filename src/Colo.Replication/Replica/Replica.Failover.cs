using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// A failover: the control plane calls CheckPromotion, changes the record, then calls Stop with failover, which promotes.
public sealed partial class Replica
{
    private static readonly CopyFault PromotionTimedOut = new("promotion failed: the disk did not answer in time", CopyFaultKind.DiskHung);

    /// <summary>The term of the last successful check in this process, or 0.</summary>
    private long checkedTerm;

    /// <summary>The term of a running promotion, or 0. A lost record must not be rebuilt with the former primary meanwhile.</summary>
    private long promotingTerm;

    /// <summary>
    /// Throws unless this replica could serve as primary now. Stores whether the user accepts data loss for this term. Runs without the
    /// gate, so that a call that waits for a peer cannot delay a failover.
    /// </summary>
    public async Task<CheckPromotionReply> CheckPromotionAsync(
        long term, RecoveryTarget recovery, bool acceptDataLoss, CancellationToken token)
    {
        if ((await metadata.GetOrLoadAsync()) is null)
        {
            throw NoReplica();
        }

        RequireTerm(term, mayRaise: true);
        await CheckBuffersAsync(recovery.Point);
        CopyFault? refusal = PromotionRefusal(recovery.Point, acceptDataLoss)
            ?? (acceptDataLoss ? EmptyCopyRefusal ?? await HalfFilledRefusalAsync(token) : await OlderCopyRefusalAsync(token));
        if (refusal is not null)
        {
            if (refusal.Kind is CopyFaultKind.OlderCopy or CopyFaultKind.NeverFilled)
            {
                files.NoteRejection(true);
            }

            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal.Message);
        }

        await files.RequireWritableAsync(token);
        await files.RequireInPlaceAsync(metadata.Current).WaitAsync(token);
        await RequireFlushedAsync(token);
        RequireRecentCheckpoint(recovery);

        // The last check before the record changes wins, because an earlier forced failover may have been abandoned. The state
        // is always written, because the promotion will have to write it. If that fails, the record must not name this node, so that the
        // former primary can serve again.
        await metadata.UpdateAsync(
            s => term <= s.Spec.Term ? s : s with
            {
                ForcedTerm = acceptDataLoss ? term : s.ForcedTerm > s.Spec.Term ? 0 : s.ForcedTerm,
                CheckpointFailoverTerm = recovery.Point == RecoveryPoint.LastCheckpoint ? term : 0,
            },
            always: true);
        Volatile.Write(ref checkedTerm, term);
        if (acceptDataLoss)
        {
            secondary?.Replica.Follower?.Leave("a user forces a failover");
        }

        VolumeStatus status = Status();
        return new() { MayMissWrites = status.MayMissWrites, InterruptedFlush = status.InterruptedFlush };
    }

    /// <summary>Makes the open secondary the primary. The record must already name this node.</summary>
    /// <param name="term">The new term.</param>
    /// <param name="requested">An unspecified recovery point selects the one from Prepare.</param>
    /// <param name="waitForSecondary">True in a switchover: the former primary will be attached in a moment.</param>
    private async Task PromoteAsync(long term, RecoveryTarget requested, bool waitForSecondary)
    {
        StoredReplica before = metadata.Current;
        if (term == before.Spec.Term)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"promotion needs a term above {term}, and the record must show that term");
        }

        ReplicaSpec spec = before.Spec with
        {
            Term = term,
            Role = Role.Primary,
            Peer = null,
            PlainExportName = "",
            RecoveryPoint = requested.Point == RecoveryPoint.Unspecified ? before.Spec.RecoveryPoint : requested.Point,
        };
        EndFollowerIfLate();
        VolumeRecord? record = await RecordCheck.RequireAsync(RecordsOf(spec), spec, environment.NodeName, CancellationToken.None);
        await GrowForPromotionAsync(record);
        spec = spec with { SizeBytes = SizeBytes };

        // The node may have been reverted since it was checked. As in the check, a user may have accepted any loss.
        bool isForced = before.ForcedTerm == term;
        if (((isForced ? null : OlderCopyRefusal(record!)) ?? secondary!.PromotionRefusal(spec.RecoveryPoint)) is { } refusal)
        {
            // The record names this copy, but it cannot serve. The fault lets the other copy take over again. This one stays open and can
            // still be resynced.
            SetFault(refusal);
            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal.Message);
        }

        // A former leader may have planned this call from an old report. The guests would not learn of that rollback.
        if (requested.Point == RecoveryPoint.LastCheckpoint && !isForced && !secondary!.Replica.IsResyncing
            && record!.SecondaryState == SecondaryState.InSync && record.RollbackTerm < term)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, $"the record says that term {term} discards no write");
        }

        // This sets no fault, because the former primary may be the worse copy. The control plane compares the two.
        if (!isForced && record!.SecondaryState == SecondaryState.InSync && LossSinceCheck(term) is { } loss)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, $"{loss}. This copy can be promoted after the takeover timeout");
        }

        if (!isForced && requested.ExpectsEveryWrite && lineage!.Record.MayBeIncomplete)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, "this copy has lost its write cache since the call was planned");
        }

        Follower? follower = await AwaitFollowerAsync(record!);
        if (follower?.TryBeginPromotion() == true)
        {
            // The VM's memory matches its view, whatever the caller asked for.
            (promotedFollower, waitForSecondary, spec) = (follower, false, spec with { RecoveryPoint = RecoveryPoint.LastCheckpoint });
        }
        else
        {
            follower = null;
            RequireRecentCheckpoint(requested);
        }

        long start = environment.Time.GetTimestamp();
        try
        {
            // A copy that missed writes resets itself, perhaps after the control plane saw it started. It has no checkpoint then.
            if (spec.RecoveryPoint != RecoveryPoint.LastCheckpoint)
            {
                await secondary!.StartAsync(ResyncMode.None);
            }

            // The former primary may have forwarded writes since the check. They must be durable before this copy becomes the source.
            await secondary!.DisconnectPrimaryAsync();
            await RequireFlushedAsync(CancellationToken.None);
            await CheckBuffersAsync(spec.RecoveryPoint);
            if (secondary.PromotionRefusal(spec.RecoveryPoint) is { } lateRefusal)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, lateRefusal.Message);
            }

            await metadata.UpdateAsync(s => s with
            {
                Spec = spec, HighestTerm = term, Promoting = true, Started = false, Stopped = false, FollowerToken = follower?.Token ?? 0,

                // A loss needs no report if a resync has repaired it.
                HasUnreportedLoss = s.HasUnreportedLoss && lineage!.Record.MayMissWrites,
            });
            PrimaryStorage storage = await secondary!.PromoteAsync(new(term), spec.RecoveryPoint);
            (secondary, selfCheckFailure) = (null, null);
            bool defersStale = requested.DefersStale && spec.RecoveryPoint != RecoveryPoint.LastCheckpoint;
            primary = await OpenPrimaryAsync(storage, lineage!, new(MayHaveInFlight: true, waitForSecondary, DefersStale: defersStale));
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            SetFault(e.InnerException is TimeoutException ? PromotionTimedOut : new($"promotion failed: {e.Message}"));
            await CloseLockedAsync("promotion failed", TimeSpan.Zero);
            throw new VolumeFaultException(VolumeFaultKind.Failed, $"promotion failed: {e.Message}", e);
        }

        ClearFault();
        follower?.CompletePromotion();
        TimeSpan took = environment.Time.GetElapsedTime(start);
        primary.PromotedIn(took);
        log.Promoted(uid, term, spec.RecoveryPoint, took.TotalMilliseconds);
    }

    /// <summary>
    /// Returns why the replica cannot serve as primary now, or null. A former primary can, because it holds every write that it
    /// acknowledged. That is also true after it was released for a switchover.
    /// </summary>
    private CopyFault? PromotionRefusal(RecoveryPoint recoveryPoint, bool acceptDataLoss) =>
        fault ?? Crash ?? LostFlush
        ?? (MayMissWrites && !acceptDataLoss ? CopyFault.MissesWrites
            : IsOpen ? secondary?.PromotionRefusal(recoveryPoint)
            : metadata.Known is { NeedsBuffers: true } ? new("its failover to the last checkpoint is not complete")
            : replaced is not null || metadata.Known is { Released: true, Spec.Role: Role.Primary } ? null
            : new("the replica is closed"));

    /// <summary>Returns why this copy may have lost writes since its check, or null. The caller may not know of the restart yet.</summary>
    private string? LossSinceCheck(long term) =>
        MayMissWrites ? CopyFault.MissesWrites.Message
        : lineage!.Record.HasInterruptedFlush && Volatile.Read(ref checkedTerm) != term && IsWithinTakeoverTimeout
            ? "the agent died in a flush that may have failed"
        : null;

    /// <summary>The call may have been delayed for any time, while the primary went on writing.</summary>
    private void RequireRecentCheckpoint(RecoveryTarget target)
    {
        if (target is { Point: RecoveryPoint.LastCheckpoint, MaxUncheckpointedSeconds: > 0 and var limit }
            && secondary?.CheckpointAge is { Seconds: var age } && age > limit)
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"the last checkpoint now lacks the writes of {age} s. This call allows {limit} s");
        }
    }

    private Task CheckBuffersAsync(RecoveryPoint point) =>
        point == RecoveryPoint.LastCheckpoint && secondary is { } role ? role.Replica.CheckBuffersAsync() : Task.CompletedTask;

    private bool MayMissWrites =>
        CopyCondition.Of(lineage?.Record, HasDiskFailed).MayBeIncomplete && (secondary is null || IsWithinTakeoverTimeout);

    private bool HasDiskFailed =>
        IsOpen ? primary is { Replica.HasAllContent: false } : lostWrites || metadata.Known is { MayMissWrites: true };

    private bool IsWithinTakeoverTimeout => environment.Time.GetElapsedTime(openedAt) < environment.Limits.TakeoverTimeout;

    /// <summary>A user accepts the loss of recent writes, not of the whole disk. A QEMU primary assigns no generation.</summary>
    private CopyFault? EmptyCopyRefusal =>
        lineage is { Record: { Current.IsNone: true, History.Count: 0 } }
        && metadata.Known is { IsAcceptedByUser: false, Spec.PlainExportName.Length: 0 }
            ? CopyFault.NeverFilled
            : null;

    private async Task<CopyFault?> HalfFilledRefusalAsync(CancellationToken token) =>
        metadata.Current.Fill == FillState.Pending
        && await RecordCheck.ReadAsync(RecordsOf(metadata.Current.Spec), token) is { Fill.State: FillState.Complete }
        && metadata.Current.Fill == FillState.Pending
            ? new("this copy may hold only a part of spec.source, and no write of a guest. Create the volume again instead")
            : null;

    private async Task<CopyFault?> OlderCopyRefusalAsync(CancellationToken token)
    {
        VolumeRecord? record = await RecordCheck.ReadAsync(RecordsOf(metadata.Current.Spec), token);
        return record is null ? null : OlderCopyRefusal(record);
    }

    /// <summary>Returns a reason if this copy is older than the content that the record names, unless a user accepted it.</summary>
    private CopyFault? OlderCopyRefusal(VolumeRecord record) =>
        lineage is { Record: var own } && !own.Knows(record.Content) && metadata.Known?.IsAcceptedFor(record) != true
            ? CopyFault.OlderCopy
            : null;

    /// <summary>Flushes the disk. Linux may not have tried to write the cached data yet, so only a flush shows that it is safe.</summary>
    /// <exception cref="VolumeFaultException">The flush failed or timed out.</exception>
    private async Task RequireFlushedAsync(CancellationToken token)
    {
        TimeSpan limit = environment.Limits.DrainTimeout;
        ValueTask<BlockStatus> flush = primary?.FlushDiskAsync() ?? secondary?.FlushDiskAsync()

            // A former primary was flushed when it was released.
            ?? new(lostWrites ? BlockStatus.IoError : BlockStatus.Ok);
        BlockStatus status;
        try
        {
            status = await flush.AsTask().WaitAsync(limit, environment.Time, token);
        }
        catch (TimeoutException e)
        {
            throw new VolumeFaultException(VolumeFaultKind.Unavailable, $"{files.Disk}: a flush timed out after {limit.TotalSeconds} s", e);
        }

        if (status != BlockStatus.Ok)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, LostFlush?.Message ?? $"{files.Disk}: a flush failed ({status})");
        }
    }

    /// <summary>Called on any thread when another node has become the primary, or this one must be reopened.</summary>
    private void OnPrimaryEnded(PrimaryRole which) => RunInBackground(async () =>
    {
        if (ReferenceEquals(primary, which) && Crash is null)
        {
            await (which.IsFenced ? RetireAsync() : ReopenAsync());
        }
    });

    /// <summary>Closes a replaced primary, so that its pool can be unmounted. The status still reports its content.</summary>
    private async Task RetireAsync()
    {
        ReplicaLineage? last = lineage;
        replaced = primary!.ServeReason;
        await CloseLockedAsync("another node is primary", TimeSpan.Zero);
        lineage = last;
    }
}
