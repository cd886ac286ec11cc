using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>Explains why a VM or a volume that looks healthy cannot be used at this site.</summary>
internal static class StandbyNotice
{
    /// <summary>Null unless a Standby holds the object.</summary>
    public static string? Of(ObjectMetadata? metadata) => metadata is not null && Standby.HolderOf(metadata) is { } name
        ? $"The Standby {name} keeps it as a copy, which is unusable until a promotion. See `{CalledAs.Command} standby status {name}`."
        : null;

    /// <summary>The condition Superseded, if another site has taken the volume over, or may have.</summary>
    public static VolumeCondition? SupersededIn(ReplicatedVolumeStatus? status) =>
        status?.Conditions.FirstOrDefault(condition => condition is { Type: ConditionType.Superseded, Status: not "False" });
}
