using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Snapshots;

/// <summary>Creates a VM and its volumes from a snapshot, with the user's own rights.</summary>
internal static class VmRestoreCommands
{
    /// <summary>Annotation on a VM. Names the restore or clone that has not ended, so that a repeated command completes it.</summary>
    public const string SourceAnnotation = "colo.dev/restoring";

    /// <summary>Leaves room for a number in a volume's name.</summary>
    private const int MaxStemLength = 58;

    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(250);

    /// <summary>The operator first has to see the VM and all its volumes.</summary>
    private static readonly TimeSpan PlacementTime = TimeSpan.FromSeconds(5);

    private static readonly Argument<string> Snapshot =
        new("snapshot") { Description = "Name of a VM's snapshot. With --target, the VM's name selects its newest complete backup" };

    private static readonly Option<string?> Target =
        new("--target") { Description = "Look for the snapshot in this backup target of the chart", HelpName = "NAME" };

    public static readonly Option<bool> Start = new("--start") { Description = "Boot the VM afterwards" };

    /// <summary>Gets the new name, and whether the VM is a clone.</summary>
    public delegate Task Run(ParseResult parsed, string? newName, bool isClone, CancellationToken token);

    public static Command Create(bool isClone) => Declare(isClone, Snapshot, [Target, NodeClient.OperatorNamespace], RunAsync).OnCluster();

    /// <summary>`vm restore` or `vm clone`, on a cluster or on one machine.</summary>
    public static Command Declare(bool isClone, Argument<string> snapshot, Option[] options, Run run)
    {
        Option<string?> former = new("--name") { Description = "Name of the VM (default: its former one)", HelpName = "NAME" };
        Argument<string> other = new("new-name") { Description = "Name of the new VM" };
        Command command = isClone
            ? new("clone", "Create another VM from a snapshot or backup, with new MAC addresses") { snapshot, other, Start }
            : new("restore", "Create a VM again from its snapshot or backup, with its MAC addresses")
            {
                snapshot, former, Start,
            };
        Array.ForEach(options, command.Options.Add);
        command.SetAction((parsed, token) =>
        {
            string? name = isClone ? parsed.GetValue(other) : parsed.GetValue(former);
            return run(parsed, name is null ? null : SnapshotNames.RequireForVolume(name), isClone, token);
        });
        return command;
    }

    /// <summary>The annotations keep the operator from creating empty volumes for the disks.</summary>
    public static ProtectedVirtualMachine ManifestOf(VmSnapshot snapshot, string inNamespace, string name, bool isClone)
    {
        ProtectedVirtualMachine vm = snapshot.Definition.ToVm(inNamespace, name);
        Dictionary<string, string> annotations = new(isClone ? [] : vm.Metadata.Annotations!, StringComparer.Ordinal)
        {
            [SourceAnnotation] = snapshot.MarkOf(isClone),
        };
        foreach (VmDiskSpec disk in vm.Spec.Disks.Where(disk => disk.Size is not null))
        {
            annotations[VmVolumes.UsedPrefix + disk.Name] = vm.VolumeNameOf(disk);
        }

        return vm with
        {
            Metadata = vm.Metadata with { Annotations = annotations },
            Spec = !isClone ? vm.Spec
                : vm.Spec with { Networks = [.. vm.Spec.Networks.Select(n => n with { Mac = null, Address = null })] },
        };
    }

    /// <summary>Gives each disk whose volume's name is taken a free one, such as shop-root-2. The former volume is left alone.</summary>
    public static async Task<ProtectedVirtualMachine> WithFreeVolumeNamesAsync(ProtectedVirtualMachine vm, Func<string, Task<bool>> isTaken)
    {
        Dictionary<string, string> annotations = new(vm.Metadata.Annotations!, StringComparer.Ordinal);
        HashSet<string> own = [.. vm.VolumeNames()];
        List<VmDiskSpec> disks = [];
        foreach (VmDiskSpec disk in vm.Spec.Disks)
        {
            string former = vm.VolumeNameOf(disk), name = former;
            for (int number = 2; await isTaken(name) || (name != former && !own.Add(name)); number++)
            {
                name = $"{former[..Math.Min(former.Length, MaxStemLength)]}-{number}";
            }

            disks.Add(name == former ? disk : disk with { Volume = name });
            if (annotations.ContainsKey(VmVolumes.UsedPrefix + disk.Name))
            {
                annotations[VmVolumes.UsedPrefix + disk.Name] = name;
            }
        }

        return vm with { Metadata = vm.Metadata with { Annotations = annotations }, Spec = vm.Spec with { Disks = disks } };
    }

    /// <summary>The user's own manifest would otherwise give the disk its former volume again.</summary>
    public static void AnnounceVolumeNames(ProtectedVirtualMachine wanted, ProtectedVirtualMachine created)
    {
        foreach ((string former, VmDiskSpec disk) in wanted.VolumeNames().Zip(created.Spec.Disks))
        {
            if (created.VolumeNameOf(disk) is var name && name != former)
            {
                Console.WriteLine($"the name {former} is taken, so the disk {disk.Name} has the volume {name}. "
                    + $"If you keep a manifest of the VM, give that disk `volume: {name}`");
            }
        }
    }

    /// <summary>The Service is created with the rights of this user, who has not written the definition.</summary>
    public static void AnnouncePorts(ProtectedVirtualMachine wanted, ProtectedVirtualMachine? present)
    {
        if (wanted.Spec.Networks.Any(network => network.Ports.Count > 0) && (present is null || PortsOf(present) != PortsOf(wanted)))
        {
            Console.WriteLine(Printable.Of($"{wanted.Metadata.Name} gets {PortsOf(wanted)}"));
        }

        static string PortsOf(ProtectedVirtualMachine vm) => $"a Service of the type {vm.Spec.ServiceType} with the ports "
            + string.Join(", ", vm.Spec.Networks.SelectMany(network => network.Ports).Select(port => port.Port));
    }

    private static async Task RunAsync(ParseResult parsed, string? newName, bool isClone, CancellationToken token)
    {
        using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
        (VmClient vms, VolumeClient volumes) = (new(cluster), new(cluster));
        VmSnapshot snapshot = parsed.GetValue(Target) is { } target
            ? await VmSnapshot.ImportAsync(parsed, new(cluster), target, parsed.GetValue(Snapshot)!, token)
            : await VmSnapshot.FindAsync(parsed, new(cluster), parsed.GetValue(Snapshot)!, token);
        ProtectedVirtualMachine wanted = ManifestOf(snapshot, cluster.Namespace, newName ?? snapshot.Definition.Name, isClone);
        ProtectedVirtualMachine? vm = await vms.FindAsync(wanted.Metadata.Name, token);
        bool isReturning = !isClone && wanted.Metadata.Name == snapshot.Definition.Name;
        bool isNew = vm is null || !IsUnfinished(vm, wanted);
        bool isRevertible = isNew && isReturning && parsed.GetValue(Target) is null
            && await VmRevertCommand.IsRevertibleAsync(cluster, snapshot, vm, token);
        if (vm is not null && isNew)
        {
            throw new CommandException(ExitCode.Usage, $"a VM '{vm.Metadata.Name}' exists already. " + (
                vm.Metadata.DeletionTimestamp is not null ? "It is being deleted. Repeat this command when it is gone"
                : isRevertible ? $"Choose another name, or run `{CalledAs.Command} vm revert {snapshot.Name}`"
                : "Choose another name, or delete that VM first"));
        }

        // The volumes of the deleted VM keep their names, so its manifest still finds them.
        if (isRevertible)
        {
            await VmRevertCommand.RevertAsync(parsed, cluster, snapshot, found: null, parsed.GetValue(Start), token);
            return;
        }

        ProtectedVirtualMachine planned = vm ?? (!isReturning ? wanted
            : await WithFreeVolumeNamesAsync(wanted, async name => await volumes.FindAsync(cluster.Namespace, name, token) is not null));
        List<ReplicatedVolume> missing = [];
        foreach (ReplicatedVolume volume in VolumesOf(planned, snapshot))
        {
            ReplicatedVolume? found = (await volumes.FindAsync(cluster.Namespace, volume.Metadata.Name, token))?.Volume;
            missing.AddRange(found is null ? [volume]
                : vm is not null && found is { Metadata.DeletionTimestamp: null } && found.Spec.Source == volume.Spec.Source ? []
                : throw new CommandException(ExitCode.Usage, $"a volume '{volume.Metadata.Name}' exists already. Choose another name"));
        }

        await VmSnapshot.RequireSurroundingsAsync(cluster, wanted, token);
        AnnouncePorts(wanted, vm);
        vm = await CreateAsync(parsed, cluster, planned, missing, token);
        AnnounceVolumeNames(wanted, vm);
        foreach (string name in vm.VolumeNames())
        {
            await new FillWatch(name, cancel => volumes.TryReadStatusAsync(cluster.Namespace, name, cancel))
                .UntilReadyAsync(parsed.TimeoutOfCopy(), token);
        }

        Console.WriteLine($"{cluster.Namespace}/{vm.Metadata.Name} is {(isClone ? "cloned" : "restored")} from {snapshot.Name}"
            + (parsed.GetValue(Start) || vm.Spec.Running ? "" : $". Boot it with `{CalledAs.Command} vm start {vm.Metadata.Name}`"));
        await VmRevertCommand.FinishAsync(parsed, cluster, vm, parsed.GetValue(Start), new() { [SourceAnnotation] = null }, token);
    }

    /// <summary>True if an interrupted command has created this VM from the same snapshot. A guest that has run has changed it.</summary>
    public static bool IsUnfinished(ProtectedVirtualMachine found, ProtectedVirtualMachine wanted) =>
        found is { Metadata.DeletionTimestamp: null, Status: null or { Record.Term: 0 } }
        && found.Metadata.Annotations?.GetValueOrDefault(SourceAnnotation) == wanted.Metadata.Annotations![SourceAnnotation];

    public static IEnumerable<ReplicatedVolume> VolumesOf(ProtectedVirtualMachine vm, VmSnapshot snapshot) => vm.Spec.Disks.Zip(
        snapshot.Disks,
        (disk, source) => new ReplicatedVolume
        {
            Metadata = vm.NewVolumeFor(disk)?.Metadata ?? new() { Name = vm.VolumeNameOf(disk), Namespace = vm.Metadata.Namespace },
            Spec = RestoreCommand.SpecFor(source.Row, source.Volume),
        });

    /// <summary>The VM comes first, so that its volumes get the same two nodes. If one is refused or has no room, nothing stays.</summary>
    /// <param name="vm">It exists if it has a UID. It then keeps its volumes, and a repeated command continues.</param>
    private static async Task<ProtectedVirtualMachine> CreateAsync(
        ParseResult parsed, ClusterConnection cluster, ProtectedVirtualMachine vm, List<ReplicatedVolume> missing, CancellationToken token)
    {
        (VmClient vms, VolumeClient volumes) = (new(cluster), new(cluster));
        ClusterObjects objects =
            new(cluster, ReplicatedVolume.Group, ReplicatedVolume.Plural, ReplicatedVolume.KindName, ReplicatedVolume.Version);
        ProtectedVirtualMachine stored = vm.Metadata.Uid is null ? await vms.CreateAsync(vm, token) : vm;
        List<string> created = [];
        try
        {
            await RequireBridgesAsync(vms, stored, parsed.TimeoutOfRequest(), token);
            foreach (ReplicatedVolume volume in missing)
            {
                await volumes.CreateAsync(volume, token);
                created.Add(volume.Metadata.Name);
            }

            await RequireRoomAsync(volumes, cluster.Namespace, created, parsed.TimeoutOfRequest(), token);
            return stored;
        }
        catch (CommandException e) when (e.Code != ExitCode.NotRunning && vm.Metadata.Uid is null)
        {
            await vms.DeleteAsync(stored, token);
            foreach (string name in created)
            {
                if (await objects.FindAsync(new(cluster.Namespace, name), token) is { } found)
                {
                    await objects.DeleteDiskAsync(found, token);
                }
            }

            throw;
        }
    }

    /// <summary>Only the operator knows which bridges the cluster offers.</summary>
    private static async Task RequireBridgesAsync(VmClient vms, ProtectedVirtualMachine vm, TimeSpan timeout, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        while (vm.Spec.Networks.Any(n => n.Bridge is not null) && vm.Status is null && Stopwatch.GetElapsedTime(start) < timeout)
        {
            await Task.Delay(Poll, token);
            vm = await vms.GetAsync(vm.Metadata.Name, token);
        }

        if (vm.Status?.Conditions.FirstOrDefault(c => c.Reason == VmStatusReason.BridgeNotAllowed) is { } refusal)
        {
            throw new CommandException(ExitCode.Failed, Printable.Of($"the VM could not boot: {refusal.Message}"));
        }
    }

    /// <summary>Only the first volume shows why, because the others wait for its nodes.</summary>
    private static async Task RequireRoomAsync(
        VolumeClient volumes, string inNamespace, List<string> names, TimeSpan timeout, CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < timeout; await Task.Delay(Poll, token))
        {
            ReplicatedVolumeStatus?[] statuses =
                await Task.WhenAll(names.Select(name => volumes.TryReadStatusAsync(inNamespace, name, token)));
            if (statuses.All(status => status?.CurrentPrimary.Length > 0))
            {
                return;
            }

            if (statuses.All(status => status?.Conditions.Any(c => c.Reason == UnappliedSpec.NoPlacement) == true)
                && Stopwatch.GetElapsedTime(start) > PlacementTime)
            {
                throw new CommandException(
                    ExitCode.Failed, Printable.Of($"the volume {names[0]} cannot be placed: {statuses[0]!.Message}"));
            }
        }
    }
}
