using Colo.Contracts;
using static Colo.Control.VolumePlan;

namespace Colo.Control;

/// <summary>
/// Plans a volume with spec.replicas 1, while its primary serves. The record names a secondary only for a <see cref="Relocation"/>. Any
/// other secondary is detached, removed from the record, and deleted, in that order.
/// </summary>
internal static class SingleCopy
{
    /// <summary>Null: the volume needs its secondary, which is then brought in sync as usual.</summary>
    public static VolumePlan? Plan(VolumeInput input, VolumeRecord record, ObservedReplica primary)
    {
        // Membership removes further secondaries first.
        if (record.NextSecondary.Length > 0 || record.OtherSecondaries.Count > 0 || !Replacement.MayLeaveSecondary(record, primary))
        {
            return null;
        }

        if (!input.WantsSingleCopy)
        {
            // In a cluster, Replacement chooses the node.
            return record.Secondary.Length == 0 && input.Candidates is null
                && input.Nodes.FirstOrDefault(n => n.Node != record.Primary) is { } other
                ? Add(other.Node, $"{other.Node} gets the second copy")
                : null;
        }

        Relocation? move = Relocation.Of(input, record);
        if (record.Secondary.Length > 0)
        {
            bool isNeeded = move?.Target == record.Secondary || Gathering.NeedsItsCopy(primary) || HasGuestOnSecondary(input, record);

            // A target that has failed is replaced in one step. After its removal it could be chosen again.
            return isNeeded ? null
                : move is { Target: { } next } && record.SecondaryState != SecondaryState.InSync ? MoveTo(next, move.Reason)
                : Remove(record, primary);
        }

        // The primary verifies alone only when its settings say that it has one copy.
        VolumeAction[] settings = primary.PeerNode is not null || Maintenance.HasOutdatedSettings(input.Spec, record, primary)
            ? [new VolumeAction.ApplySettings(primary.Node, record.Term)]
            : [];
        VolumeAction[] verify = VerifySchedule.Due(input, record, primary) is { } due ? [due] : [];

        // A late call may have attached the former secondary again.
        return Replacement.IsAttached(primary) ? Remove(record, primary)
            : move is { Target: { } target } ? MoveTo(target, move.Reason)
            : new(VolumeState.SingleCopy, [.. settings, .. verify, .. Replacement.Leftovers(input, record)],
                $"{primary.Node} holds the only copy, because spec.replicas is 1", VolumePlanner.IdleRecheck);

        VolumePlan MoveTo(string node, string reason) => Add(node, $"the only copy moves to {node} ({reason})");

        VolumePlan Add(string node, string why) => Act(VolumeState.Replacing, why, Replacement.Step(input, record, primary, node, why));
    }

    /// <summary>A temporary secondary neither protects the volume nor degrades it.</summary>
    public static VolumePlan Describe(VolumePlan plan, VolumeInput input, VolumeRecord record, VolumeDiagnosis diagnosis)
    {
        if (!input.WantsSingleCopy)
        {
            return input.Spec.Replicas > 1 ? plan : plan with
            {
                Unapplied = plan.Unapplied
                    ?? new(UnappliedSpec.NotSupported, $"spec.replicas must be 2 or 3 for a disk of the VM {input.Vm}"),
            };
        }

        Relocation? move = Relocation.Of(input, record);
        bool isHealthy = diagnosis.IsPrimarySettled && diagnosis.Primary is { Suspended: false, RecoversWrites: false };
        string? obstacle = move switch
        {
            { Target: null } => move.Reason,
            null when HasGuestOnSecondary(input, record) =>
                $"the copy on {record.Secondary} stays, because a guest there would lose its disk. Move the guest to {record.Primary}",
            _ => null,
        };
        return plan with
        {
            Phase = isHealthy && plan.Phase != VolumePhase.Syncing ? VolumePhase.SingleCopy : plan.Phase,
            TargetPrimary = Relocation.Requested(input, record)?.Target,
            Unapplied = plan.Unapplied is { Reason: not UnappliedSpec.NotAReplica } other ? other
                : obstacle is null ? null
                : new(UnappliedSpec.NoPlacement, obstacle),
        };
    }

    /// <summary>
    /// For a lost record. A primary stores its peer before a move, so one without a peer has no successor. A restored object may still
    /// have the finalizers of nodes that the copy has left.
    /// </summary>
    public static bool IsOnlyCopy(VolumeInput input, ObservedReplica primary) =>
        input.WantsSingleCopy && primary is { PeerNode: null, State: ReplicaState.WaitingArbiter }
        && input.Nodes.All(n => n.Node == primary.Node || n is { IsAvailable: true, State: ReplicaState.Absent });

    private static bool HasGuestOnSecondary(VolumeInput input, VolumeRecord record) =>
        Replacement.WaitsForGuest(input, input.Replica(record.Secondary));

    /// <summary>Only the primary ends InSync. It flushes first, and refuses while only the secondary has some writes.</summary>
    private static VolumePlan Remove(VolumeRecord record, ObservedReplica primary) => Act(
        VolumeState.RemovingSecondary,
        "the second copy is being removed, because spec.replicas is 1",
        Replacement.IsAttached(primary) || record.SecondaryState == SecondaryState.InSync
            ? new VolumeAction.DetachSecondary(primary.Node, record.Term)
            : new VolumeAction.ReplaceRecord(
                record, record with { Secondary = "", SecondaryState = SecondaryState.None, Initialized = true }, "spec.replicas is 1"));
}
