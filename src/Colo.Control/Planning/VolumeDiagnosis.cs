using Colo.Contracts;

namespace Colo.Control;

internal sealed record VolumeDiagnosis(VolumeState State, Failover Failover)
{
    public ObservedReplica Primary => Failover.Primary;

    public ObservedReplica? Secondary => Failover.Secondary;

    /// <summary>The state if the spec were valid. The phase is derived from it.</summary>
    public VolumeState Underlying { get; private init; }

    public PlannedSwitchover? PlannedSwitchover { get; private init; }

    public SwitchoverProgress? Switchover { get; private init; }

    public RebuildProgress? Rebuild { get; private init; }

    public string? ReplacementReason { get; private init; }

    public string? ReplacementNode { get; private init; }

    public string ReplacementRefusal { get; private init; } = "";

    public ObservedReplica? RebuiltCopy { get; private init; }

    /// <summary>The next step in adding, moving or removing a secondary.</summary>
    public CopyStep? Change { get; private init; }

    public bool IsMoving { get; private init; }

    public VolumePlan? SingleCopyPlan { get; private init; }

    /// <summary>The primary serves under the record's term, and is not being replaced.</summary>
    public bool IsPrimarySettled { get; private init; }

    public string? SpecFault { get; private init; }

    public Growth? Growth { get; private init; }

    public UnappliedSpec? Unapplied { get; private init; }

    /// <summary>Set while a further secondary is rebuilt, which does not change the phase.</summary>
    private VolumeState? StateOfFirst { get; init; }

    public static VolumeDiagnosis Of(VolumeInput input, VolumeRecord record, Failover failover)
    {
        (ObservedReplica primary, ObservedReplica? secondary) = (failover.Primary, failover.Secondary);
        PlannedSwitchover? move = Control.PlannedSwitchover.Find(input, record);
        SwitchoverProgress? switchover =
            move is null ? null : Control.Switchover.Locate(move.Target, record, primary, input.Observed(move.Target));
        VolumeState? urgent = failover.Granted is null && switchover?.Step is SwitchoverStep.HoldWrites or SwitchoverStep.RecordSwap
            ? VolumeState.SwitchingOver
            : failover.State ?? DiagnosePrimary(record, primary);
        VolumeDiagnosis found = new(urgent ?? DiagnoseSecondary(input.Spec, record, primary, secondary), failover)
        {
            PlannedSwitchover = move,
            Switchover = switchover,
            IsPrimarySettled = urgent is null,
        };
        if (urgent is null)
        {
            found = SingleCopy.Plan(input, record, primary) is { } plan
                ? found with { State = plan.State, SingleCopyPlan = plan }
                : found.WithReplacementOrRebuild(input, record);
        }

        return (found with { Growth = Growth.Of(input, record, primary, secondary, mayAct: urgent is null) }).WithSpec(input, record);
    }

    /// <summary>Null: the primary serves under the record's term.</summary>
    private static VolumeState? DiagnosePrimary(VolumeRecord record, ObservedReplica primary)
    {
        if (primary.State == ReplicaState.Absent)
        {
            return VolumeState.PrimaryUnprepared;
        }

        if (primary.Role == Role.Secondary)
        {
            // The control plane changed the record, and may have crashed before the promotion.
            return VolumeState.Promoting;
        }

        if (primary.State == ReplicaState.WaitingArbiter)
        {
            return VolumeState.PrimaryWaiting;
        }

        return primary.IsPrimaryOf(record.Term) && primary.Serves ? null : VolumeState.PrimaryUnprepared;
    }

    private static VolumeState DiagnoseSecondary(
        ReplicatedVolumeSpec spec, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (secondary is not { IsAvailable: true })
        {
            // A failed commit matters more, because the guest's flushes fail.
            return primary.State == ReplicaState.FailoverFailed ? VolumeState.Committing : VolumeState.SecondaryLost;
        }

        // Reopen a faulted replica, because the fault may be transient.
        if (!secondary.IsSecondaryOf(record.Term) || secondary.State is ReplicaState.Faulted or ReplicaState.Absent or ReplicaState.Fenced
            or ReplicaState.Done)
        {
            return VolumeState.SecondaryUnprepared;
        }

        if (primary.State is ReplicaState.FailingOver or ReplicaState.FailoverFailed)
        {
            // A second copy cannot be completed before the commit.
            return VolumeState.Committing;
        }

        if (secondary.State == ReplicaState.Prepared)
        {
            return VolumeState.SecondaryStopped;
        }

        return primary.State switch
        {
            ReplicaState.Syncing => VolumeState.Syncing,
            ReplicaState.Running when !primary.Connected => VolumeState.LinkBroken,
            ReplicaState.Running when record.SecondaryState != SecondaryState.InSync => VolumeState.Syncing,
            ReplicaState.Running when primary.RecoversWrites => VolumeState.Recopying,
            ReplicaState.Running => secondary.LacksCheckpoint && spec.EffectiveRecoveryPoint == RecoveryPoint.LastCheckpoint
                ? VolumeState.CheckpointMissing
                : VolumeState.Protected,
            _ => VolumeState.Unattached,
        };
    }

    /// <summary>Checks whether a secondary must be added, removed, moved or be rebuilt. The primary is serving.</summary>
    private VolumeDiagnosis WithReplacementOrRebuild(VolumeInput input, VolumeRecord record)
    {
        if (Replacement.IsMisattached(record, Primary) || Replacement.IsAttachedToFormerAgent(Primary, Secondary))
        {
            return this with
            {
                State = VolumeState.Replacing,
                ReplacementReason = $"{Primary.Node} still replicates to {Primary.PeerNode} at {Primary.ReplicationAddress}",
                ReplacementNode = record.Secondary,
            };
        }

        Membership members = new(input, record, Primary);
        if (members.Reduce() is { } reduction)
        {
            return WithRebuild(input, record) with { Change = reduction, IsMoving = record.NextSecondary.Length > 0 };
        }

        // The secondary of a single copy is temporary, so it is removed and not replaced.
        VolumeDiagnosis found = input.WantsSingleCopy ? this : WithLeavingCopy(input, record, members);
        return found.State == VolumeState.Replacing
            ? found
            : found.WithRebuild(input, record) with { Change = found.Change ?? members.Add() };
    }

    /// <summary>One copy leaves at a time, and one that is not in sync comes first.</summary>
    private VolumeDiagnosis WithLeavingCopy(VolumeInput input, VolumeRecord record, Membership members)
    {
        VolumeDiagnosis? refused = null;
        foreach (ObservedReplica? copy in record.Secondaries.OrderBy(c => c.State == SecondaryState.InSync)
            .Select(c => input.Observed(c.Node)).DefaultIfEmpty())
        {
            if (Replacement.Due(input, record, Primary, copy) is not { } reason)
            {
                continue;
            }

            string former = copy?.Node ?? "";
            string? target = Replacement.Target(input, record, former, out string refusal);
            if (target is not null && !Replacement.WaitsForGuest(input, copy))
            {
                return WithNewSecondary(former, target, reason);
            }

            string obstacle = target is null
                ? $"no other node fits: {refusal}"
                : $"a guest on {former} would lose its disk. " + (input.Facts(record.Primary) is { Schedulable: false }
                    ? "Stop the guest, or uncordon one of the two nodes"
                    : $"Repair that node, or move the guest to {record.Primary}");
            refused ??= this with
            {
                ReplacementRefusal = $". The secondary cannot be replaced ({reason}), because {obstacle}",
                ReplacementReason = reason,
            };
        }

        return refused ?? Gathering.Of(input, record) switch
        {
            null => this,
            { NewSecondary: { } node } move => WithNewSecondary(move.Leaving!, node, move.Message),
            var wait => this with
            {
                ReplacementRefusal = $". {(input.Group!.IsApart ? "The disks are apart" : "A move is due")}: {wait.Message}",
            },
        };

        VolumeDiagnosis WithNewSecondary(string former, string node, string reason) => members.Replace(former, node, reason) is { } step
            ? this with { Change = step, IsMoving = true }
            : this with { State = VolumeState.Replacing, ReplacementReason = reason, ReplacementNode = node };
    }

    private VolumeDiagnosis WithRebuild(VolumeInput input, VolumeRecord record)
    {
        // A further secondary can be attached only while the first one is in sync.
        IEnumerable<SecondaryCopy> copies = record.Secondaries.Take(FurtherSecondaries.MayAttach(record, Primary) ? int.MaxValue : 1);
        if ((input.Intent.Resync ?? copies.FirstOrDefault(copy => IsBeyondRepair(input.Observed(copy.Node)))?.Node) is not { } node
            || State == VolumeState.Committing)
        {
            return this;
        }

        RebuildProgress rebuild = Control.Rebuild.Locate(node, record, Primary, input.Observed(node));
        return this with
        {
            Rebuild = rebuild,
            RebuiltCopy = input.Observed(node),
            State = rebuild.Step == RebuildStep.Refused ? State : VolumeState.Rebuilding,
            StateOfFirst = node == record.Secondary ? null : State,
        };

        // If it is fenced, the volume was placed again, or the node is a clone of the primary's. It cannot change its role within the term.
        bool IsBeyondRepair(ObservedReplica copy) => copy is { State: ReplicaState.Faulted, PoolFailingFor: null }
            ? Replacement.StaysUnfilled(input, record, Primary, copy)
            : copy.State == ReplicaState.Fenced && copy.IsPrimaryOf(record.Term);
    }

    /// <summary>An invalid spec blocks all actions except those that keep the guest served.</summary>
    private VolumeDiagnosis WithSpec(VolumeInput input, VolumeRecord record)
    {
        if (SpecValidation.OfExisting(input.Spec) is { } fault)
        {
            bool serves = State is VolumeState.TakingOver or VolumeState.SwitchingOver or VolumeState.PrimarySuspect
                or VolumeState.PrimaryLost or VolumeState.Promoting or VolumeState.PrimaryUnprepared or VolumeState.PrimaryWaiting;
            return this with
            {
                State = serves ? State : VolumeState.SpecInvalid,
                Underlying = StateOfFirst ?? State,
                SpecFault = fault,
                Unapplied = new(UnappliedSpec.InvalidSpec, fault),
            };
        }

        string wanted = input.Spec.Placement.PrimaryNode;
        bool isNewlyWanted = wanted.Length > 0 && input.PrimaryNodeBefore is { } before && before != wanted;
        return this with
        {
            State = Growth?.GoesBefore(State) == true ? VolumeState.Growing : State,
            Underlying = StateOfFirst ?? State,
            Unapplied = ReplacementRefusal.Length > 0 ? new(UnappliedSpec.NoPlacement, ReplacementRefusal[2..])
                : (Growth?.Progress ?? SpecValidation.WithoutEffect(input.Spec, input.Nodes)) is { } ignored ? ignored
                : isNewlyWanted && !record.Names(wanted)
                    ? new(UnappliedSpec.NotAReplica, $"placement.primaryNode: {wanted} holds no copy to switch over to")
                : null,
        };
    }
}
