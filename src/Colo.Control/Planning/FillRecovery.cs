using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Continues a fill that has lost a node. The volume admits no guest until all its copies are filled, so it cannot wait for
/// spec.failover.replaceAfter.
/// </summary>
internal static class FillRecovery
{
    /// <summary>Time for a crashed agent to restart.</summary>
    private static readonly TimeSpan Grace = TimeSpan.FromSeconds(15);

    public static bool GivesUpSecondary(VolumeInput input, VolumeRecord record, ObservedReplica? secondary) =>
        record.AwaitsFill && secondary is not null && IsLost(input, secondary, secondary.UnreachableFor);

    /// <summary>
    /// Starts a first fill again on an empty disk, if the primary is lost and no copy can take over. The new term fences the former
    /// primary. <see cref="Replacement"/> then adds the secondary.
    /// </summary>
    public static VolumePlan? Restart(VolumeInput input, VolumeRecord record, ObservedReplica primary)
    {
        bool isAutomatic = input.Candidates is not null && input.Spec.Failover.Policy != FailoverMode.Manual;
        if (!isAutomatic || !IsRepeatable(input, record) || !IsLost(input, primary, input.Stalls.PrimaryUnreachable)
            || FreeNode(input, record) is not { } node)
        {
            return null;
        }

        string message = $"{primary.Silence}. The fill starts again on {node}";
        VolumeRecord next = record.TakenOver(node, SecondaryState.None, isForced: true).WithSecondaries([]) with { Initialized = false };
        return VolumePlan.Act(VolumeState.PrimaryLost, message, new VolumeAction.ReplaceRecord(record, next, message));
    }

    /// <summary>The copy is from before a restart. It shares no history with the new primary, which would reject it.</summary>
    public static bool IsAbandoned(VolumeRecord record, ObservedReplica? copy) =>
        record.AwaitsFirstFill && copy is { KnownFill: FillState.Pending, Revert: null } && copy.Term < record.RollbackTerm;

    private static bool IsLost(VolumeInput input, ObservedReplica copy, TimeSpan unreachableFor) =>
        input.Spec.Failover.ReplaceAfter.Value > TimeSpan.Zero
        && new[] { copy.SilentFor, unreachableFor }.Max() >= (copy.StoppedGracefully ? Failover.RestartTimeout : Grace);

    /// <summary>A record that was restored from a backup may show a fill that has long ended.</summary>
    private static bool IsRepeatable(VolumeInput input, VolumeRecord record) =>
        record.AwaitsFirstFill && FillPlanner.Recovered(input) is { State: FillState.Pending, Revert: null }
        && NewVolume.ReasonNotToCreate(input) is null && FillPlanner.SourceFault(input) is null;

    private static string? FreeNode(VolumeInput input, VolumeRecord record)
    {
        NodeFacts[] empty =
        [
            .. input.Candidates!.Where(node => !record.Names(node.Name) && !input.Holders.Contains(node.Name)
                && input.Replica(node.Name) is null or { State: ReplicaState.Absent }),
        ];
        try
        {
            return Placement.ChooseSingle(input.Uid, input.SpecWithDiskSize, empty);
        }
        catch (PlacementException)
        {
            return null;
        }
    }
}
