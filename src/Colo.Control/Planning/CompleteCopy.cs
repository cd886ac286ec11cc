using Colo.Contracts;
namespace Colo.Control;

/// <summary>
/// Finds the copy that a forced failover promotes. The record may no longer name it: a copy that is replaced by one on another node is kept
/// until the new one is in sync.
/// </summary>
internal static class CompleteCopy
{
    /// <returns>The newest complete and reachable copy other than the primary's, or null.</returns>
    public static ObservedReplica? Newest(VolumeInput input, VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        ObservedReplica? newest = secondary is not null && IsUsable(secondary) && !IsUnfilled(record, secondary) ? secondary : null;
        if (primary is { Answers: true, Serves: true, PoolFailingFor: null }
            || (newest is not null && record.SecondaryState == SecondaryState.InSync))
        {
            // A copy that the record no longer names is needed only if no recorded copy has every write.
            return newest;
        }

        foreach (ObservedReplica other in input.Nodes.Where(
            n => n.Node != record.Primary && n.Node != record.Secondary && n.Content.Length > 0 && IsUsable(n)
                && !ReportTrust.IsStranger(input, n.Node)))
        {
            newest = newest is null || other.IsNewerThan(newest) ? other : newest;
        }

        return newest;
    }

    /// <summary>
    /// Names the nodes without a finalizer whose copies may be better than the one that a forced failover would promote. A disk may have
    /// moved to a node with another name. Null if there are none, or if the user has named the nodes to trust.
    /// </summary>
    public static string? AdviceOnStrangers(VolumeInput input, ObservedReplica? complete)
    {
        string[] nodes =
        [
            .. input.Nodes.Where(n => n.Content.Length > 0 && IsUsable(n) && ReportTrust.IsStranger(input, n.Node))
                .Where(n => complete is null || !Rebuild.Descends(complete, n)).Select(n => n.Node),
        ];
        if (nodes.Length == 0 || input.TrustedNodes.Count > 0
            || (input.Record is { SecondaryState: SecondaryState.InSync } record && complete?.Node == record.Secondary))
        {
            return null;
        }

        return $"{string.Join(", ", nodes)} is not in the record, but reports a copy that may be the newest. If you trust that report, run "
            + $"{ReportTrust.Command(input, ReportTrust.ConsentFor(input, nodes))}"
            + (complete is null ? "" : $". Otherwise run it with {complete.Node} as the node")
            + $". Then run `{input.FailoverCommand} --force --accept-data-loss {input.Uid}`";
    }

    private static bool IsUsable(ObservedReplica copy) =>
        copy is { Answers: true, PoolFailingFor: null }
        && copy.State is not (ReplicaState.Absent or ReplicaState.WaitingArbiter or ReplicaState.Faulted);

    private static bool IsUnfilled(VolumeRecord record, ObservedReplica copy) =>
        copy.IsPartlyFilled
        || (copy is { Connected: false, HoldsOlder: false, Content.Length: 0, FormerContents.Count: 0 }
            && record.SecondaryState != SecondaryState.InSync);
}
