using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.Volumes;

/// <summary>A volume keeps no checkpoints by default, because they slow down writes. The command `checkpoint` turns them on.</summary>
internal static class CheckpointsOnRequest
{
    public const string Help = "Take a checkpoint now. If the volume takes none, set spec.checkpoint.interval to 0s first";

    private const string Interval = "0s";

    /// <summary>Does nothing if the volume takes checkpoints already.</summary>
    public static async Task TurnOnAsync(IInstallation installation, ListedVolume volume, CancellationToken token)
    {
        if (volume.Readable().Spec.EffectiveCheckpointInterval is not null)
        {
            return;
        }

        IReadOnlyList<ProtectedVirtualMachine> vms;
        try
        {
            vms = await installation.Vms.ListWholeAsync(volume.Namespace, token);
        }
        catch (CommandException e)
        {
            throw new CommandException(e.Code,
                $"{volume.Name} takes no checkpoints, and it is unknown whether a VM uses it: {e.Message}. "
                + $"If none does, set its spec.checkpoint.interval to {Interval}");
        }

        if (Obstacle(volume.Readable(), vms) is { } obstacle)
        {
            throw new CommandException(ExitCode.Failed, obstacle);
        }

        JsonObject spec = new() { ["checkpoint"] = new JsonObject { ["interval"] = Interval } };
        await installation.Volumes.PatchAsync(volume, new() { ["spec"] = spec }, token);
        await Console.Error.WriteLineAsync(
            $"{volume.Name} took no checkpoints, so spec.checkpoint.interval is now {Interval} (only on request). "
            + "Add that to its manifest to keep it");
    }

    /// <summary>Why the volume must stay without checkpoints, or null.</summary>
    private static string? Obstacle(ReplicatedVolume volume, IEnumerable<ProtectedVirtualMachine> vms)
    {
        string name = volume.Metadata.Name;
        if (vms.FirstOrDefault(vm => vm.HeldVolumes().Contains(name, StringComparer.Ordinal)) is { } owner)
        {
            return $"{name} is a disk of the VM {owner.Metadata.Name}, and the volumes of a VM take no checkpoints";
        }

        ReplicatedVolumeStatus status = volume.Status ?? new();
        if (volume.IsProvisioned() || status.Consumers is [_, ..])
        {
            return $"{name} is the volume of a claim, which keeps every acknowledged write and takes no checkpoints";
        }

        if (volume.Spec.Replicas > 2)
        {
            return $"{name} has three copies, and checkpoints need exactly two. Set spec.replicas to 2 first";
        }

        // The checkpoint would be refused, so the spec stays as it is.
        return status.Phase == VolumePhase.Protected ? null : $"{name} is {status.Phase}: {Printable.Of(status.Message)}";
    }
}
