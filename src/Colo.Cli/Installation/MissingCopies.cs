using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>A volume with three copies stays Protected without one of them, so its phase does not show the loss.</summary>
internal static class MissingCopies
{
    /// <summary>Null unless the volume can fail over, but has fewer copies in sync than it wants.</summary>
    public static string? In(ReplicatedVolumeStatus status) => status.Phase == VolumePhase.Protected
        ? status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.FullyReplicated, Status: "False" })?.Message
        : null;

    public static string Describe(ReplicatedVolumeStatus status) => $"{PhaseOf(status)}: {ReasonOf(status)}";

    public static string PhaseOf(ReplicatedVolumeStatus status) => $"{status.Phase}{(In(status) is null ? "" : ", but a copy is missing")}";

    public static string ReasonOf(ReplicatedVolumeStatus status) => In(status) ?? status.Message;
}
