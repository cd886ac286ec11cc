using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Vms;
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
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        VmSnapshot snapshot = await VmSnapshot.FindAsync(parsed, new(cluster), parsed.GetValue(SnapshotOptions.Snapshot)!, token);
        ProtectedVirtualMachine? found = await new VmClient(cluster).FindAsync(snapshot.Definition.Name, token);
        await RequireRevertibleAsync(cluster, snapshot, found, token);
        await RevertAsync(parsed, cluster, snapshot, found, starts: false, token);
    }

    /// <param name="found">Null if the VM is deleted.</param>
    public static async Task<bool> IsRevertibleAsync(
        ClusterConnection cluster, VmSnapshot snapshot, ProtectedVirtualMachine? found, CancellationToken token)
    {
        try
        {
            await RequireRevertibleAsync(cluster, snapshot, found, token);
            return true;
        }
        catch (CommandException e) when (e.Code == ExitCode.Failed)
        {
            return false;
        }
    }

    private static async Task RequireRevertibleAsync(
        ClusterConnection cluster, VmSnapshot snapshot, ProtectedVirtualMachine? found, CancellationToken token)
    {
        VolumeClient volumes = new(cluster);
        string restore = $"`{CalledAs.Command} vm restore {snapshot.Name}`";
        string advice = found is null ? $"Run {restore}, which creates new volumes"
            : $"Run `{CalledAs.Command} vm clone {snapshot.Name} NEW-NAME`, or delete the VM and run {restore}";
        IReadOnlyList<ProtectedVirtualMachine> vms = await new VmClient(cluster).ListWholeAsync(cluster.Namespace, token);
        IReadOnlyList<SnapshotRow> all =
            found is not null && IsReverting(found) ? [] : await new SnapshotClient(cluster).ListAsync(cluster.Namespace, token);
        foreach (SnapshotRow row in snapshot.Disks.Select(disk => disk.Row))
        {
            string name = row.Snapshot.Spec.Volume!;
            ReplicatedVolume? volume = (await volumes.FindAsync(cluster.Namespace, name, token))?.Volume;
            string? obstacle = volume is not { Metadata.DeletionTimestamp: null } ? $"the volume {name} is deleted"
                : row.Status.Nodes.Count == 0 ? $"no node of the volume {name} holds it"
                : vms.FirstOrDefault(vm => vm.Metadata.Name != snapshot.Definition.Name && vm.VolumeNames().Contains(name)) is { } user
                    ? $"the VM {user.Metadata.Name} has the volume {name} now"
                : null;
            if (obstacle is not null)
            {
                throw new CommandException(ExitCode.Failed, $"cannot revert to {snapshot.Name}: {obstacle}. {advice}");
            }

            await RevertCommand.RequireRevertibleAsync(volumes, row, token);
            RequireRoomForOneMore(volume!, all.Select(other => other.Snapshot));
        }
    }

    /// <param name="found">Null if the VM is deleted. It is created again then, because its volumes have stayed.</param>
    /// <param name="starts">Boots the VM even if it did not run.</param>
    public static async Task RevertAsync(
        ParseResult parsed, ClusterConnection cluster, VmSnapshot snapshot, ProtectedVirtualMachine? found, bool starts,
        CancellationToken token)
    {
        (SnapshotClient client, VmClient vms) = (new(cluster), new(cluster));
        SnapshotRow[] rows = [.. snapshot.Disks.Select(disk => disk.Row)];
        ProtectedVirtualMachine wanted =
            VmRestoreCommands.ManifestOf(snapshot, cluster.Namespace, snapshot.Definition.Name, isClone: false);
        await VmSnapshot.RequireSurroundingsAsync(cluster, wanted, token);
        VmRestoreCommands.AnnouncePorts(wanted, found);
        ProtectedVirtualMachine vm = found ?? await vms.CreateAsync(wanted with { Metadata = Plain(wanted.Metadata) }, token);
        (bool ran, bool hasBegun) = (Ran(vm), IsReverting(vm));

        // The revert replaces the disks, so a cut of the power does not end it.
        VmChange strict = VmChange.Stop(vm);
        VmChange stop = strict with { ResultIn = status => strict.ResultIn(status) is { } done ? done with { IsSuccess = true } : null };
        stop.MergePatch["metadata"] = Patch(Guard(snapshot.Name, ran));
        await VmCommands.ApplyAsync(cluster, vm, "stop", stop, parsed.GivenTimeout(), token);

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
        await FinishAsync(parsed, cluster, vm, ran || starts, done, token);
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
            ? VmCommands.ApplyAsync(cluster, vm, "start", start, parsed.GivenTimeout(), token)
            : new VmClient(cluster).PatchAsync(vm, patch, token);
    }

    /// <summary>The annotations that keep a VM from booting during its revert. Null removes them.</summary>
    public static Dictionary<string, string?> Guard(string? snapshot, bool ran) =>
        new(StringComparer.Ordinal) { [ProtectedVirtualMachine.RevertAnnotation] = snapshot, [RanAnnotation] = ran ? "true" : null };

    public static bool Ran(ProtectedVirtualMachine vm) => vm.ShouldRun || vm.Metadata.Annotations?.ContainsKey(RanAnnotation) == true;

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
