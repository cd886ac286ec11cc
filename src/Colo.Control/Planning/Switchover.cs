using Colo.Contracts;

namespace Colo.Control;

public enum SwitchoverStep
{
    NotReady,

    /// <summary>The primary takes a checkpoint and stops acknowledging writes. All acknowledged writes are on both replicas.</summary>
    HoldWrites,

    /// <summary>The record gets the next term and swapped roles. After this step the switchover cannot be aborted.</summary>
    RecordSwap,

    Promote,

    Done,
}

public sealed record SwitchoverProgress(SwitchoverStep Step, string Reason)
{
    /// <summary>The record is newer than the target's last report. A request waits for the next report instead of failing.</summary>
    public bool IsReportLate { get; init; }
}

/// <summary>
/// Derives the next step of a switchover from the record and the agents' reports, so it survives a crash of the control plane. Before the
/// record changes, the switchover can be aborted. Afterwards it is completed.
/// </summary>
public static class Switchover
{
    public static SwitchoverProgress Locate(string target, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        if (record.Primary == target)
        {
            return primary.IsPrimaryOf(record.Term) && primary.Serves
                ? new(SwitchoverStep.Done, $"{target} serves under term {record.Term}")
                : new(SwitchoverStep.Promote, $"{target} is being promoted under term {record.Term}");
        }

        if (secondary is null || !record.ReplicatesTo(target))
        {
            return NotReady($"{target} is not the secondary of this volume");
        }

        if (!record.IsInSync(target))
        {
            return NotReady($"{target} is {record.StateOf(target)}, not InSync");
        }

        if (!primary.Answers || !secondary.Answers)
        {
            return NotReady($"{(primary.Answers ? secondary : primary).Node} does not answer");
        }

        if (secondary.PoolFailingFor is not null)
        {
            return NotReady($"the pool of {target} fails its probe ({secondary.PoolFault})");
        }

        if (!secondary.IsSecondaryOf(record.Term)
            || secondary.State is not (ReplicaState.Running or ReplicaState.Prepared or ReplicaState.Done))
        {
            return NotReady($"{target}'s replica is {secondary.State}, not Running")
                with { IsReportLate = secondary.State == ReplicaState.Syncing && primary.Connected };
        }

        // This also abandons a switchover that has begun. The released primary is then reopened.
        if (secondary.RiskOfLoss > primary.RiskOfLoss)
        {
            return NotReady(Failover.DescribeRisk(secondary, primary)) with { IsReportLate = primary.Connected };
        }

        if (primary.State == ReplicaState.Absent)
        {
            return new(SwitchoverStep.RecordSwap, $"{primary.Node} has stopped serving");
        }

        return primary.IsPrimaryOf(record.Term) && primary.State == ReplicaState.Running && primary.Connected && !primary.Suspended
            ? new(SwitchoverStep.HoldWrites, $"{primary.Node} hands over to {target}")
            : NotReady(
                $"{primary.Node} is "
                + $"{primary.State}{(primary.Connected ? "" : ", not connected")}{(primary.Suspended ? ", suspended" : "")}");
    }

    private static SwitchoverProgress NotReady(string reason) => new(SwitchoverStep.NotReady, reason);
}
