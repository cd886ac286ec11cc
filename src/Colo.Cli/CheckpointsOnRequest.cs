using System.CommandLine;
using Colo.Contracts;

namespace Colo.Cli;

/// <summary>A volume keeps no checkpoints by default, because they slow down writes. The command `checkpoint` turns them on.</summary>
internal static class CheckpointsOnRequest
{
    public const string Help = "Take a checkpoint now. If the volume takes none, set spec.checkpoint.interval to 0s first";

    public static Option<bool> KeepSpec { get; } =
        new("--keep-spec") { Description = "Fail if the volume takes no checkpoints, instead of changing its spec" };

    public static Duration Interval { get; } = new(TimeSpan.Zero);

    public static bool AreOff(ReplicatedVolume volume) => volume.Spec.EffectiveCheckpointInterval is null;

    /// <summary>Why the volume must stay without checkpoints, or null.</summary>
    public static string? Obstacle(ReplicatedVolume volume, IEnumerable<ProtectedVirtualMachine> vms)
    {
        string name = volume.Metadata.Name;
        if (vms.FirstOrDefault(vm => vm.VolumeNames().Contains(name, StringComparer.Ordinal)) is { } owner)
        {
            return $"{name} is a disk of the VM {owner.Metadata.Name}, and the volumes of a VM take no checkpoints";
        }

        ReplicatedVolumeStatus status = volume.Status ?? new();
        if (volume.IsProvisioned() || status.Consumers is [_, ..])
        {
            return $"{name} is the volume of a claim, which keeps every acknowledged write and takes no checkpoints";
        }

        // The checkpoint would be refused, so the spec stays as it is.
        return status.Phase == VolumePhase.Protected ? null : $"{name} is {status.Phase}: {Printable.Of(status.Message)}";
    }

    public static ReplicatedVolume TurnOn(ReplicatedVolume volume) =>
        volume with { Spec = volume.Spec with { Checkpoint = volume.Spec.Checkpoint with { Interval = Interval } } };

    public static string Notice(string name) =>
        $"{name} took no checkpoints, so spec.checkpoint.interval is now {Interval} (only on request). Add that to its manifest to keep it";
}
