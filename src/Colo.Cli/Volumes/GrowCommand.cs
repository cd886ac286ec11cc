using System.CommandLine;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Volumes;

/// <summary>Raises the size in the object that owns it: a claim, a VM, or the volume itself.</summary>
internal static class GrowCommand
{
    public static Command Create(Mode mode)
    {
        Argument<string?> name = mode.Volume();
        Option<ByteQuantity?> size = SizeOption.Create("--size", "The new size");
        size.Required = true;
        Command command = new("grow", "Grow a volume, a claim or the disk of a VM while it is in use") { name, size };
        return mode.Request(command, async (installation, parsed, token) =>
        {
            ByteQuantity wanted = VolumeRules.RoundUp(parsed.GetValue(size)!.Value);
            if (installation is ClusterConnection cluster && parsed.GetValue(name)?.Split(Claims.Prefix) is ["", var claim]
                && !(await Claims.ReadAsync(cluster, token)).AreKnown)
            {
                // A tenant may change the claim, but cannot see its volume.
                await Claims.RequestSizeAsync(cluster, new(cluster.Namespace, claim), $"{wanted}", token);
                Console.WriteLine($"{Claims.Prefix}{claim} requests {wanted}. Its Events show the progress");
                return ExitCode.Ok;
            }

            ListedVolume volume = await installation.Volumes.GetAsync(parsed.GetValue(name), allNamespaces: false, token);
            string shown = parsed.GetValue(name) ?? volume.Name;
            RequireGrowable(volume, shown, wanted);
            IController controller = await installation.LookAtControllerAsync(token);
            await RequestAsync(installation, volume, wanted, token);
            TimeSpan timeout = parsed.TimeoutOfRequest();
            IReadOnlyList<ListedVolume> ended = await WaitCommand.UntilAsync(installation, volume, HasEnded, timeout, token)
                ?? throw await controller.TimedOutAsync(sentence => $"{shown} has not grown yet, and may still do so. {sentence}", token);
            Console.WriteLine(RefusalIn(ended[0].Status) is { } refusal
                ? throw new CommandException(ExitCode.Failed, $"{shown} grows as soon as it can: {refusal.Message}")
                : $"{shown} has {wanted}");
            return ExitCode.Ok;

            bool HasEnded(ReplicatedVolumeStatus status) => status.Size?.Bytes >= wanted.Bytes || RefusalIn(status) is not null;

            // The refusal of a former request stays until the controller has seen this one.
            VolumeCondition? RefusalIn(ReplicatedVolumeStatus status) =>
                status.Unapplied(UnappliedSpec.CannotGrow) is { } found && found.Message.Contains($" to {wanted},") ? found : null;
        });
    }

    /// <summary>A request that has found no room can be lowered again.</summary>
    private static void RequireGrowable(ListedVolume volume, string shown, ByteQuantity wanted)
    {
        ReplicatedVolumeSpec spec = volume.Readable().Spec;
        ByteQuantity present = new(Math.Max((volume.Status.Size ?? spec.Size).Bytes, volume.Status.MinSizeBytes ?? 0));
        if (spec.ReadOnly == true || wanted.Bytes < present.Bytes)
        {
            throw new CommandException(
                ExitCode.Usage, spec.ReadOnly == true ? $"{shown} is read-only" : $"{shown} has {present}, and a volume cannot shrink");
        }
    }

    private static async Task RequestAsync(IInstallation installation, ListedVolume volume, ByteQuantity size, CancellationToken token)
    {
        if (installation is ClusterConnection cluster && (await Claims.ReadAsync(cluster, token)).Of(volume) is { } claim)
        {
            await Claims.RequestSizeAsync(cluster, claim, $"{size}", token);
            return;
        }

        foreach (ProtectedVirtualMachine vm in await installation.Vms.ListWholeAsync(volume.Namespace, token))
        {
            VmDiskSpec[] disks =
            [
                .. from disk in vm.Spec.Disks
                   select disk.Size is not null && vm.VolumeNameOf(disk) == volume.Name ? disk with { Size = size } : disk,
            ];
            if (!disks.SequenceEqual(vm.Spec.Disks))
            {
                JsonObject spec = new() { ["disks"] = JsonSerializer.SerializeToNode(disks, VolumeDocument.JsonOptions) };
                await installation.Vms.PatchAsync(vm, new() { ["spec"] = spec }, token);
            }
        }

        await installation.Volumes.PatchAsync(volume, new() { ["spec"] = new JsonObject { ["size"] = $"{size}" } }, token);
    }
}
