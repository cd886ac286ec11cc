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
        ClusterVolume[] volumes = await Task.WhenAll(rows.Select(row => RevertCommand.RequireRevertibleAsync(new(cluster), row, token)));
        await VmSnapshot.RequireSurroundingsAsync(cluster, wanted, token);
        if ((await vms.ListWholeAsync(cluster.Namespace, token)).FirstOrDefault(other => other.Metadata.Name != wanted.Metadata.Name
            && other.VolumeNames().Intersect(wanted.VolumeNames(), StringComparer.Ordinal).Any()) is { } user)
        {
            throw new CommandException(ExitCode.Failed, $"the VM {user.Metadata.Name} has a volume of this snapshot now. Use `vm clone`");
        }

        ProtectedVirtualMachine? found = await vms.FindAsync(wanted.Metadata.Name, token);
        IReadOnlyList<SnapshotRow> all = found is not null && IsReverting(found) ? [] : await client.ListAsync(cluster.Namespace, token);
        Array.ForEach(volumes, volume => RequireRoomForOneMore(volume.Volume!, all.Select(row => row.Snapshot)));

        // The volumes of a deleted VM stay.
        ProtectedVirtualMachine vm = found ?? await vms.CreateAsync(wanted with { Metadata = Plain(wanted.Metadata) }, token);
        (bool ran, bool hasBegun) = (Ran(vm), IsReverting(vm));
        VmChange stop = VmChange.Stop(vm);
        stop.MergePatch["metadata"] = Patch(Guard(snapshot.Name, ran));
        await ClusterVmCommands.ApplyAsync(parsed, cluster, vm, "stop", stop, waits: true, token);

        VmSpec spec = wanted.Spec with { Disks = [.. wanted.Spec.Disks.Select(disk => WithPresentSize(disk, vm))] };
        bool mayHaveBegun = false;
        try
        {
            await vms.ReplaceSpecAsync(vm, spec, isDry: true, token);
            await RevertCommand.RevertAsync(parsed, client, rows, may => mayHaveBegun = may, token);
        }
        catch (CommandException) when (!hasBegun && !mayHaveBegun)
        {
            await FinishAsync(parsed, cluster, vm, ran, Guard(null, ran: false), token);
            throw;
        }

        vm = await vms.ReplaceSpecAsync(vm, spec, isDry: false, token);
        Console.WriteLine($"{cluster.Namespace}/{vm.Metadata.Name} is reverted to {snapshot.Name}");
        Dictionary<string, string?> done = Guard(null, ran: false);
        done[ProtectedVirtualMachine.MacSeedAnnotation] = snapshot.Definition.MacSeed;
        await FinishAsync(parsed, cluster, vm, ran, done, token);
    }

    /// <summary>Changes the annotations, and boots the VM in the same write. So an interruption cannot separate the two.</summary>
    public static Task FinishAsync(
        ParseResult parsed, ClusterConnection cluster, ProtectedVirtualMachine vm, bool starts, Dictionary<string, string?> annotations,
        CancellationToken token)
    {
        VmChange start = VmChange.Start();
        JsonObject patch = starts ? start.MergePatch : [];
        patch["metadata"] = Patch(annotations);
        return starts
            ? ClusterVmCommands.ApplyAsync(parsed, cluster, vm, "start", start, waits: true, token)
            : new VmClient(cluster).PatchAsync(vm, patch, token);
    }

    /// <summary>The annotations that keep a VM from booting during its revert. Null removes them.</summary>
    public static Dictionary<string, string?> Guard(string? snapshot, bool ran) =>
        new(StringComparer.Ordinal) { [ProtectedVirtualMachine.RevertAnnotation] = snapshot, [RanAnnotation] = ran ? "true" : null };

    public static bool Ran(ProtectedVirtualMachine vm) => vm.Spec.Running || vm.Metadata.Annotations?.ContainsKey(RanAnnotation) == true;

    public static bool IsReverting(ProtectedVirtualMachine vm) =>
        vm.Metadata.Annotations?.ContainsKey(ProtectedVirtualMachine.RevertAnnotation) == true;

    /// <summary>Each volume first saves its present content. A refusal after the stop would cost the guest a reboot.</summary>
    public static void RequireRoomForOneMore(ReplicatedVolume volume, IEnumerable<ReplicatedVolumeSnapshot> all)
    {
        SnapshotLimits limits = volume.Spec.Snapshots;
        SnapshotStatus[] own =
            [.. all.Where(s => s.Spec.Volume == volume.Metadata.Name).Select(s => s.Status ?? new()).Where(s => s.Nodes.Count > 0)];
        if (own.Length >= limits.MaxCount || own.Sum(status => status.UsedBytes) > limits.MaxSize?.Bytes)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the present content of {volume.Metadata.Name} cannot be saved first. Delete a snapshot, or raise its spec.snapshots");
        }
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

    private static JsonObject Patch(Dictionary<string, string?> annotations) =>
        new() { ["annotations"] = new JsonObject(annotations.Select(pair => KeyValuePair.Create(pair.Key, (JsonNode?)pair.Value))) };
}
