using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

// A failover: the control plane calls CheckPromotion, changes the record, then calls Stop with failover, which promotes.
public sealed partial class Replica
{
    private static readonly CopyFault PromotionTimedOut = new("promotion failed: the disk did not answer in time", CopyFaultKind.DiskHung);

    /// <summary>The term of the last successful check in this process, or 0.</summary>
    private long checkedTerm;

    /// <summary>The running promotion, which outlives the secondary role. A lost record must not be rebuilt meanwhile.</summary>
    private volatile Promotion? promotion;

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
        await (secondary?.CheckBuffersAsync(recovery.Point) ?? Task.CompletedTask);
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

        // A former primary was flushed when it was released.
        ValueTask<BlockStatus> flush =
            primary?.FlushDiskAsync() ?? secondary?.Disk.FlushAsync() ?? new(lostWrites ? BlockStatus.IoError : BlockStatus.Ok);
        await files.RequireFlushedAsync(flush, environment, () => LostFlush, token);
        secondary?.RequireRecentCheckpoint(recovery);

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
        RefuseIf(term == before.Spec.Term, $"promotion needs a term above {term}, and the record must show that term");
        ReplicaSpec spec = before.Spec with
        {
            Term = term,
            Role = Role.Primary,
            Peer = null,
            PlainExportName = "",
            RecoveryPoint = requested.Point == RecoveryPoint.Unspecified ? before.Spec.RecoveryPoint : requested.Point,
        };
        secondary!.Followers.EndIfLate();
        VolumeRecord? record = await RecordCheck.RequireAsync(RecordsOf(spec), spec, environment.NodeName, CancellationToken.None);
        await GrowForPromotionAsync(record);
        spec = spec with { SizeBytes = SizeBytes };
        SecondaryRole role = secondary!;

        // The node may have been reverted since it was checked. As in the check, a user may have accepted any loss.
        bool isForced = before.ForcedTerm == term;
        if (((isForced ? null : OlderCopyRefusal(record!)) ?? role.Replica.PromotionRefusal(spec.RecoveryPoint)) is { } refusal)
        {
            // The record names this copy, but it cannot serve. The fault lets the other copy take over again. This one stays open and can
            // still be resynced.
            SetFault(refusal);
            throw new VolumeFaultException(VolumeFaultKind.Precondition, refusal.Message);
        }

        // A former leader may have planned this call from an old report. The guests would not learn of that rollback.
        RefuseIf(
            requested.Point == RecoveryPoint.LastCheckpoint && !isForced && !role.Replica.IsResyncing
                && record!.SecondaryState == SecondaryState.InSync && record.RollbackTerm < term,
            $"the record says that term {term} discards no write");

        // This sets no fault, because the former primary may be the worse copy. The control plane compares the two.
        if (!isForced && record!.SecondaryState == SecondaryState.InSync && LossSinceCheck(role, term) is { } loss)
        {
            throw new VolumeFaultException(VolumeFaultKind.Precondition, $"{loss}. This copy can be promoted after the takeover timeout");
        }

        RefuseIf(
            !isForced && requested.ExpectsEveryWrite && role.Lineage.Record.MayBeIncomplete,
            "this copy has lost its write cache since the call was planned");
        Follower? follower = await role.Followers.AwaitAsync(record!);
        if (follower?.TryBeginPromotion() == true)
        {
            // The VM's memory matches its view, whatever the caller asked for.
            promotion = new(term, follower);
            (waitForSecondary, spec) = (false, spec with { RecoveryPoint = RecoveryPoint.LastCheckpoint });
        }
        else
        {
            follower = null;
            role.RequireRecentCheckpoint(requested);
        }

        long start = environment.Time.GetTimestamp();
        try
        {
            // A copy that missed writes resets itself, perhaps after the control plane saw it started. It has no checkpoint then.
            if (spec.RecoveryPoint != RecoveryPoint.LastCheckpoint)
            {
                await role.StartAsync(ResyncMode.None);
            }

            await role.SecureAsync(spec.RecoveryPoint);
            if (role.Replica.PromotionRefusal(spec.RecoveryPoint) is { } lateRefusal)
            {
                throw new VolumeFaultException(VolumeFaultKind.Precondition, lateRefusal.Message);
            }

            await metadata.UpdateAsync(s => s with
            {
                Spec = spec, HighestTerm = term, Promoting = true, Started = false, Stopped = false, FollowerToken = follower?.Token ?? 0,

                // A loss needs no report if a resync has repaired it.
                HasUnreportedLoss = s.HasUnreportedLoss && role.Lineage.Record.MayMissWrites,
            });
            PrimaryStorage storage = await role.PromoteAsync(new(term), spec.RecoveryPoint);
            secondary = null;
            bool defersStale = requested.DefersStale && spec.RecoveryPoint != RecoveryPoint.LastCheckpoint;
            primary = await OpenPrimaryAsync(storage, role.Lineage, new(MayHaveInFlight: true, waitForSecondary, DefersStale: defersStale));
        }
        catch (Exception e) when (FaultMapping.IsExpected(e) || e is InvariantException)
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
            : IsOpen ? secondary?.Replica.PromotionRefusal(recoveryPoint)
            : metadata.Known is { NeedsBuffers: true } ? new("its failover to the last checkpoint is not complete")
            : replaced is not null || metadata.Known is { Released: true, Spec.Role: Role.Primary } ? null
            : new("the replica is closed"));

    /// <summary>Returns why this copy may have lost writes since its check, or null. The caller may not know of the restart yet.</summary>
    private string? LossSinceCheck(SecondaryRole role, long term) =>
        MayMissWrites ? CopyFault.MissesWrites.Message
        : role.Lineage.Record.HasInterruptedFlush && Volatile.Read(ref checkedTerm) != term && role.IsWithinTakeoverTimeout
            ? "the agent died in a flush that may have failed"
        : null;

    private bool MayMissWrites =>
        CopyCondition.Of(lineage?.Record, HasDiskFailed).MayBeIncomplete && secondary is null or { IsWithinTakeoverTimeout: true };

    private bool HasDiskFailed =>
        IsOpen ? primary is { Replica.HasAllContent: false } : lostWrites || metadata.Known is { MayMissWrites: true };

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

    private sealed record Promotion(long Term, Follower? Follower = null);
}
