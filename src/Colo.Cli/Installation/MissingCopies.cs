using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>A volume with three copies stays Protected without one of them, so its phase does not show the loss.</summary>
internal static class MissingCopies
{
    /// <summary>Null unless the volume can fail over, but has fewer copies in sync than it wants.</summary>
    public static string? In(ReplicatedVolumeStatus status) => status.Phase == VolumePhase.Protected
        ? status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.FullyReplicated, Status: "False" })?.Message
        : null;

    /// <summary>The phase, and the reason why the volume is not as specified.</summary>
    public static string Describe(ReplicatedVolumeStatus status) =>
        In(status) is { } missing ? $"{status.Phase}, but a copy is missing: {missing}" : $"{status.Phase}: {status.Message}";
}
