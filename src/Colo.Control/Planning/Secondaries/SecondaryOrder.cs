using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Chooses the first secondary, which decides the volume's state. The planner works on a record in that order. It stores the order only
/// before it attaches the primary's partner, because the order of copies in sync means nothing to a primary.
/// </summary>
internal static class SecondaryOrder
{
    /// <summary>The time for which a secondary is retried before another one gets its turn. The turns grow while both fail.</summary>
    private static readonly TimeSpan ShortestTurn = TimeSpan.FromSeconds(3);

    public static VolumeRecord Of(VolumeInput input, VolumeRecord record)
    {
        if (record.OtherSecondaries.Count == 0)
        {
            return record;
        }

        ObservedReplica primary = input.Observed(record.Primary);
        return record.Candidates.Count > 0
            ? record.Preferring(record.Candidates.Select(input.Observed).MinBy(copy => (
                copy is not { IsAvailable: true, State: not ReplicaState.Faulted }, copy.Node == input.Intent.Resync, !copy.IsFollowed,
                primary.AwaitsSecondary ? copy.RiskOfLoss : 0, copy.Node != primary.PeerNode))!.Node)
            : primary.IsPrimaryOf(record.Term) && primary.Serves ? record.Preferring(NextPartner(input, record, primary))
            : record;
    }

    /// <summary>Makes the actions refer to the stored record. Stores the order if the primary is to get another partner.</summary>
    public static VolumePlan Restore(VolumePlan plan, VolumeRecord stored, VolumeRecord ordered)
    {
        bool changesPartner = ordered.Secondary != stored.Secondary && stored.Candidates.Count == 0
            && plan.Actions.Any(action => action is VolumeAction.StartPrimary or VolumeAction.AttachSecondary);
        IEnumerable<VolumeAction> actions = plan.Actions.Select(action => action switch
        {
            VolumeAction.ReplaceRecord replace => replace with { Expected = stored },
            VolumeAction.DeleteReplica delete => delete with { Record = stored },
            _ => action,
        });

        // A deletion is valid only under the record that the plan has seen, so it waits for the next plan.
        return plan with
        {
            Actions = changesPartner
                ? [
                    new VolumeAction.ReplaceRecord(stored, ordered, $"{ordered.Secondary} is resynced first"),
                    .. actions.Where(action => action is not VolumeAction.DeleteReplica),
                ]
                : [.. actions],
        };
    }

    /// <summary>No secondary is in sync. Returns the one that is likely to protect the volume soonest.</summary>
    private static string NextPartner(VolumeInput input, VolumeRecord record, ObservedReplica primary)
    {
        string? attached = Replacement.IsAttached(primary) && record.ReplicatesTo(primary.PeerNode ?? "") ? primary.PeerNode : null;
        if (attached is null && input.Intent.Resync is { } requested && record.ReplicatesTo(requested))
        {
            return requested;
        }

        ObservedReplica first = input.Observed(attached ?? record.Secondary);
        ObservedReplica? other = record.Secondaries.Select(copy => input.Observed(copy.Node))
            .Where(copy => copy.Node != first.Node && copy.IsAvailable && !IsRejected(copy))
            .MinBy(copy => (input.FailingFor(copy.Node), Effort(copy)));
        if (other is null)
        {
            return first.Node;
        }

        bool isQuicker = Effort(other) < Effort(first) && !input.FailedAttempts.ContainsKey(other.Node);
        bool yields =
            attached is not null ? isQuicker && first.IsPartlyFilled && primary.PeerOf(attached)?.Resync?.Mode == ResyncMode.Full

            // A copy whose agent restarts is in sync much sooner than a new one.
            : !first.IsAvailable ? !NeedsFullCopy(other) || first.Outage >= Replacement.GoneGrace
            : isQuicker || IsRejected(first) || input.Stalls.SecondaryUnfilled >= ShortestTurn + input.FailingFor(other.Node);
        return yields ? other.Node : first.Node;

        bool IsRejected(ObservedReplica copy) => primary.Rejects(copy.Node) && copy.State != ReplicaState.Absent;

        bool NeedsFullCopy(ObservedReplica copy) =>
            copy.IsPartlyFilled || (copy.IsEmpty && record.StateOf(copy.Node) == SecondaryState.Syncing);

        // After a failover, the former primary may still have its fault.
        int Effort(ObservedReplica copy) =>
            NeedsFullCopy(copy) ? 2 : copy is { Role: Role.Secondary, State: not ReplicaState.Faulted } ? 0 : 1;
    }
}
