namespace Colo.Contracts;

public static class CopyCount
{
    /// <summary>The volume is served, and has exactly the complete copies that spec.replicas requests.</summary>
    public static bool HasWantedCopies(this ReplicatedVolumeStatus status) =>
        status is { Phase: VolumePhase.Protected, SecondaryState: SecondaryState.InSync }
            or { Phase: VolumePhase.SingleCopy, CurrentSecondary: "" }
        && !status.Conditions.Any(condition => condition is { Type: ConditionType.FullyReplicated, Status: "False" });
}
