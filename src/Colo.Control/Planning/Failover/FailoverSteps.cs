using Colo.Contracts;
using static Colo.Control.VolumePlan;

namespace Colo.Control;

/// <summary>Turns the decision of <see cref="Failover"/> into actions, while the primary does not serve.</summary>
internal sealed class FailoverSteps(VolumeInput input, VolumeRecord record, Failover failover)
{
    private readonly ObservedReplica primary = failover.Primary;
    private readonly ObservedReplica? secondary = failover.Secondary;
    private readonly PrimaryVerdict verdict = failover.Verdict;

    /// <summary>A primary that has lost writes cannot tell a broken link from a dead secondary. The control plane can.</summary>
    public static VolumeAction.UpdatePeer? ReminderFor(VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary) =>
        primary.LeadsInSync(record) && primary.AwaitsSecondary
        && secondary is not null && Failover.LimitFor(primary, secondary) == Failover.LongWait
            ? new(primary.Node, record.Term, secondary.Node)
            : null;

    public VolumePlan Suspect()
    {
        TimeSpan recheck = verdict.Remaining < VolumePlanner.IdleRecheck ? verdict.Remaining : VolumePlanner.IdleRecheck;
        VolumePlan plan = OpenSecondaries().FirstOrDefault() is { } open
            ? Act(VolumeState.PrimarySuspect, verdict.Reason, open)
            : Wait(VolumeState.PrimarySuspect, verdict.Reason, recheck);
        return plan with { Hold = failover.Waiting };
    }

    /// <summary>If the candidate refuses, retries the primary. It may have recovered, for example if its pool was mounted late.</summary>
    public VolumePlan TakeOver()
    {
        (ObservedReplica successor, RecoveryPoint point) = failover.Successor;
        FailoverDecision? request = failover.Granted;
        TimeSpan limit = Failover.LimitFor(primary, successor);
        string reason = request is null ? $"{verdict.Reason}. {successor.Node} is in sync" : $"failover requested: {request.Reason}";
        string advice = request is null && successor.ResyncsOverOlder
            ? $". If it refuses because a resync has begun, `{input.ForcedFailoverCommand}` promotes its content from before that"
            : verdict.Health == PrimaryHealth.Incomplete && successor.RejectingFor > TimeSpan.Zero
            ? $". If it cannot take over within {limit.TotalSeconds:0} s, or if its agent is stopped, {primary.Node} serves"
            : "";
        bool isPromotable = failover.IsInSync && primary is { Role: Role.Secondary, State: not ReplicaState.Faulted, PoolFailingFor: null };
        VolumeAction[] steps = Takeover.Steps(record, successor, point, reason, isForced: request is { IsForced: true });
        return Act(VolumeState.TakingOver, reason + advice, steps) with
        {
            IfRefused =
                isPromotable && (primary.RiskOfLoss <= successor.RiskOfLoss || successor.RejectingFor >= limit) ? Promotion() : Reopen(),
            SilenceToConfirm = failover.ReliesOnSilence ? input.Replica(primary.Node) : null,
        };
    }

    /// <summary>
    /// If no replica may take over, reopens the primary once its pool is healthy. The fault may have ended, or the pool may be mounted now.
    /// The primary is never created empty. An open primary that waits for its InSync secondary needs no call.
    /// </summary>
    public VolumePlan Lost()
    {
        string reason = $"{verdict.Reason}. No failover: {failover.Explain()}";
        VolumePlan plan = MayResyncFromFailingPool()
            ? Act(VolumeState.PrimaryLost, $"{reason}. A resync of {secondary!.Node} is being tried",
                SecondaryPlanner.Connect(record, primary, startSecondary: secondary.State == ReplicaState.Prepared))
            : Reopen() is [var first, .. var others] ? Act(VolumeState.PrimaryLost, reason, first) with { IfRefused = others }
            : Wait(VolumeState.PrimaryLost, reason, VolumePlanner.IdleRecheck);
        return plan with { Hold = failover.Waiting };
    }

    public VolumePlan WithoutCheckpoint(VolumeState state, FailoverHold hold, bool isGivenUp)
    {
        // The former primary is recorded as Stale only because it is newer than the checkpoint. It has every acknowledged write.
        bool isFormerOpen =
            secondary is { IsAvailable: true, State: not (ReplicaState.Faulted or ReplicaState.Absent) }
            && secondary.IsPrimaryOf(record.Term - 1);
        bool hasBetterCopy = isFormerOpen && primary.IsSecondaryOf(record.Term - 1) && primary.RiskOfLoss > secondary!.RiskOfLoss;
        if (!isGivenUp)
        {
            string fault = hold.Name == Failover.OldCheckpoint ? "has received writes long after" : "no longer holds";
            string effect = hasBetterCopy ? $"returns to {record.Secondary}, which has every acknowledged write"
                : primary.RiskOfLoss > 0 ? $"serves its disk, which may lack unflushed writes. First bring {record.Secondary} back"
                : "serves its current disk";
            string message = $"{primary.Node} {fault} its last checkpoint. `{input.FailoverCommand} --recovery-point LatestWrite` {effect}";
            return Wait(state, message, VolumePlanner.IdleRecheck) with { Hold = hold };
        }

        // Without a better copy, the request means this one. Under the next term it is promoted like after any request.
        return hasBetterCopy
            ? Act(state, $"{record.Secondary} takes over again, as requested",
                new VolumeAction.ReplaceRecord(record, record with { SecondaryState = SecondaryState.InSync }, "it has the latest write"))
            : Act(state, $"{primary.Node} is promoted to its latest write, as requested",
                new VolumeAction.ReplaceRecord(record, record with { Term = record.Term + 1 }, "failover to the latest write"));
    }

    public VolumePlan Promote() => Act(VolumeState.Promoting,
        $"{primary.Node} {(primary.IsFollowed ? "waits for its secondary VM to take over" : "is being promoted")} under term {record.Term}",
        Promotion());

    public VolumePlan Prepare() => !record.MayHoldData && NewVolume.ReasonNotToCreate(input) is { } obstacle
        ? Wait(VolumeState.PrimaryUnprepared, obstacle, VolumePlanner.IdleRecheck)
        : Act(VolumeState.PrimaryUnprepared, $"{primary.Node} has not opened its replica", Open(record.MayHoldData));

    /// <summary>
    /// A secondary that gets in sync can take over. Nothing is overwritten unless the primary can still write its lineage. No copy is
    /// created or changes its role, because a forced failover may need it as it is.
    /// </summary>
    private bool MayResyncFromFailingPool()
    {
        bool servesAlone = primary.IsPrimaryOf(record.Term) && primary.State is ReplicaState.Prepared or ReplicaState.Degraded;
        bool isOpen = secondary?.State is ReplicaState.Prepared or ReplicaState.Syncing or ReplicaState.Running;
        bool canReceive = isOpen && secondary!.IsAvailable && secondary.IsSecondaryOf(record.Term);
        return !failover.IsInSync && primary.PoolFailingFor is not null && servesAlone && canReceive;
    }

    private VolumeAction[] Promotion() =>
        [.. Takeover.Started(primary), new VolumeAction.Promote(primary.Node, record.Term, failover.PromotionPoint())];

    private VolumeAction[] Reopen() => [.. OpenPrimary() is { } open ? OpenSecondaries().Prepend(open) : OpenSecondaries()];

    /// <summary>Each copy in sync may be the best one. If there is none, each copy may be the one for a forced failover.</summary>
    private IEnumerable<VolumeAction> OpenSecondaries() => record.Secondaries
        .Where(copy => !failover.IsInSync || copy.State == SecondaryState.InSync)
        .Select(copy => OpenSecondary(input.Observed(copy.Node))).OfType<VolumeAction>();

    /// <summary>A connected primary is open already. If its disk hangs, the call could delay checkpoints and requests.</summary>
    private VolumeAction.PreparePrimary? OpenPrimary()
    {
        bool isOpen = primary is { IsDiskHung: true, Connected: true } || (primary.Suspended && failover.IsInSync);
        bool needsReopen = !isOpen && primary is { IsAvailable: true, State: ReplicaState.Faulted or ReplicaState.Absent };
        return verdict.Health == PrimaryHealth.Faulted && needsReopen && !failover.AreDisksSwapped ? Open(mustExist: true) : null;
    }

    private VolumeAction.PreparePrimary Open(bool mustExist) => new(primary.Node, record.Term, mustExist)
    {
        RecoveryPoint = failover.PromotionPoint() is var point && point != input.Spec.EffectiveRecoveryPoint ? point : null,
    };

    /// <summary>A secondary in sync must be open to take over, and started for a primary that waits to recover writes from it.</summary>
    private VolumeAction? OpenSecondary(ObservedReplica copy)
    {
        if (verdict.Health is PrimaryHealth.Alive or PrimaryHealth.Suspect || copy is not { IsAvailable: true, IsOpening: false })
        {
            return null;
        }

        // A former primary may take over at its latest write. As a secondary it would need a checkpoint. An outdated copy only has to
        // be visible, for a forced failover. A former primary that lost power rejects every check until it becomes a secondary.
        bool hasRefused = failover.State == VolumeState.TakingOver && copy.Node == record.Secondary;
        bool keepsRole = (input.Spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint && !(hasRefused && copy.MayMissWrites))
            || verdict.Health is PrimaryHealth.Incomplete or PrimaryHealth.AwaitsBetterCopy;
        if (!failover.IsInSync || (copy.Role != Role.Secondary && keepsRole))
        {
            return copy.Role == Role.None || (failover.IsInSync && copy.State == ReplicaState.Faulted)
                ? new VolumeAction.FindReplica(copy.Node)
                : null;
        }

        // A candidate that refused may have failed a flush, which only a reopen clears.
        if (copy.State is ReplicaState.Absent or ReplicaState.Faulted || hasRefused)
        {
            return new VolumeAction.PrepareSecondary(copy.Node, record.Term, record.Primary, MustExist: true);
        }

        // A primary that has grown attaches only a secondary of its own size.
        if (copy.MustGrowFor(record) && copy.IsSecondaryOf(record.Term))
        {
            return new VolumeAction.Grow(copy.Node, record.Term, Role.Secondary);
        }

        return copy.State == ReplicaState.Prepared && primary is { Answers: true, Suspended: true }
            ? new VolumeAction.StartSecondary(copy.Node, record.Term)
            : null;
    }
}
