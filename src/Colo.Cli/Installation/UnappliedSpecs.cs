using Colo.Contracts;

namespace Colo.Cli.Installation;

internal static class UnappliedSpecs
{
    /// <summary>The condition SpecApplied, if it has this reason.</summary>
    public static VolumeCondition? Unapplied(this ReplicatedVolumeStatus status, string reason) =>
        status.Conditions.FirstOrDefault(c => c.Type == ConditionType.SpecApplied && c.Reason == reason);
}
