using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Cluster;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class VmRevertCommand
{
    /// <summary>Annotation on a VM. It ran before its revert, and is started again afterwards.</summary>
    private const string RanAnnotation = "colo.dev/ran-before-revert";

    public static Command Create()
    {
        Command command = new("revert", "Stop the VM, and return its disks and its definition to a snapshot. New snapshots keep the disks")
        {
            SnapshotOptions.Snapshot,
        };
        command.SetAction(RunAsync);
        return command.OnCluster();
    }

    private static async Task RunAsync(ParseResult parsed, CancellationToken token)
    {
        using ClusterConnection cluster = parsed.Connect(ClusterOptions.ReadTimeout);
        (SnapshotClient client, VmClient vms) = (new(cluster), new(cluster));
        VmSnapshot snapshot = await VmSnapshot.FindAsync(client, parsed.GetValue(SnapshotOptions.Snapshot)!, token);
        SnapshotRow[] rows = [.. snapshot.Disks.Select(disk => disk.Row)];
        ProtectedVirtualMachine wanted =
            VmRestoreCommands.ManifestOf(snapshot, cluster.Namespace, snapshot.Definition.Name, isClone: false);
        await Task.WhenAll(rows.Select(row => RevertCommand.RequireRevertibleAsync(new(cluster), row, token)));
        await VmSnapshot.RequireSurroundingsAsync(cluster, wanted, token);
        if ((await vms.ListWholeAsync(cluster.Namespace, token)).FirstOrDefault(other => other.Metadata.Name != wanted.Metadata.Name
            && other.VolumeNames().Intersect(wanted.VolumeNames(), StringComparer.Ordinal).Any()) is { } user)
        {
            throw new CommandException(ExitCode.Failed, $"the VM {user.Metadata.Name} has a volume of this snapshot now. Use `vm clone`");
        }

        // The volumes of a deleted VM stay.
        ProtectedVirtualMachine vm = await vms.FindAsync(wanted.Metadata.Name, token)
            ?? await vms.CreateAsync(wanted with { Metadata = Plain(wanted.Metadata) }, token);
        bool ran = vm.Spec.Running || vm.Metadata.Annotations?.ContainsKey(RanAnnotation) == true;
        VmChange stop = VmChange.Stop(vm);
        stop.MergePatch["metadata"] = Annotations(snapshot.Name, ran ? "true" : null);
        await ClusterVmCommands.ApplyAsync(parsed, cluster, vm, "stop", stop, waits: true, token);

        await RevertCommand.RevertAsync(parsed, client, rows, token);

        VmDiskSpec[] disks = [.. wanted.Spec.Disks.Select(disk => WithPresentSize(disk, vm))];
        vm = await vms.ReplaceSpecAsync(vm, wanted.Spec with { Disks = disks }, token);
        JsonObject done = Annotations(null, null);
        done["annotations"]![ProtectedVirtualMachine.MacSeedAnnotation] = snapshot.Definition.MacSeed;
        Console.WriteLine($"{cluster.Namespace}/{vm.Metadata.Name} is reverted to {snapshot.Name}");
        VmChange last = ran ? VmChange.Start() : VmChange.Stop(vm);
        last.MergePatch["metadata"] = done;
        await (ran
            ? ClusterVmCommands.ApplyAsync(parsed, cluster, vm, "start", last, waits: true, token)
            : vms.PatchAsync(vm, last.MergePatch, token));
    }

    /// <summary>A later restore of this snapshot must not take the VM for its own unfinished work.</summary>
    private static ObjectMetadata Plain(ObjectMetadata metadata) => metadata with
    {
        Annotations = metadata.Annotations!.Where(pair => pair.Key.StartsWith(VmVolumes.UsedPrefix, StringComparison.Ordinal))
            .ToDictionary(StringComparer.Ordinal),
    };

    /// <summary>A volume never shrinks.</summary>
    public static VmDiskSpec WithPresentSize(VmDiskSpec disk, ProtectedVirtualMachine vm) =>
        vm.Spec.Disks.FirstOrDefault(now => (now.Name, now.Volume) == (disk.Name, disk.Volume)) is { } same
            ? same with { Device = disk.Device }
            : disk;

    private static JsonObject Annotations(string? snapshot, string? ran) =>
        new() { ["annotations"] = new JsonObject { [ProtectedVirtualMachine.RevertAnnotation] = snapshot, [RanAnnotation] = ran } };
}
