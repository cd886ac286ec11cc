using System.CommandLine;
using Colo.Cli.Backups;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Manifests;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.VmSnapshots;

/// <summary>Creates a VM and its volumes from a snapshot, with the user's own rights.</summary>
internal static class VmRestoreCommands
{
    /// <summary>Annotation on a VM. Names the restore or clone that has not ended, so that a repeated command completes it.</summary>
    private const string SourceAnnotation = "colo.dev/restoring";

    /// <summary>Leaves room for a number in a volume's name.</summary>
    private const int MaxStemLength = 58;

    private static readonly Option<bool> Start = new("--start") { Description = "Boot the VM afterwards" };

    private static readonly Option<string[]> Secrets =
        new("--file", "-f") { Description = "Manifest of the Secret that the VM names", HelpName = "secret.yaml" };

    /// <summary>`vm restore` or `vm clone`.</summary>
    public static Command Create(Mode mode, bool isClone)
    {
        Argument<string> source = new("snapshot")
        {
            Description = $"Name of a VM's snapshot. With {(mode.IsLocal ? BackupOptions.From : BackupOptions.Target)}, "
                + "the VM's name selects its newest complete backup",
        };
        Option<string?> former = new("--name") { Description = "Name of the VM (default: its former one)", HelpName = "NAME" };
        Argument<string> other = new("new-name") { Description = "Name of the new VM" };
        Command command = isClone
            ? new("clone", "Create another VM from a snapshot or backup, with new MAC addresses and a new UUID") { source, other, Start }
            : new("restore", "Create a VM again from its snapshot or backup, with its MAC addresses and UUID") { source, former, Start };
        command.Add(mode.ForLocal(Secrets, "on a cluster, create the Secret with kubectl"));
        return mode.Request(command.WithBackups(mode, isRequired: false), async (installation, parsed, token) =>
        {
            string? name = isClone ? parsed.GetValue(other) : parsed.GetValue(former);
            name = name is null ? null : SnapshotNames.RequireForVolume(name);
            await using IBackups? backups = await BackupOptions.OpenAsync(installation, parsed, token);
            VmSnapshot snapshot = backups is null
                ? await VmSnapshot.FindAsync(installation, parsed.GetValue(source)!, parsed.GivenTimeout(), token)
                : await VmSnapshot.ImportAsync(installation, backups, parsed.GetValue(source)!, token);
            string space = mode.IsLocal ? snapshot.Disks[0].Row.Namespace : installation.Namespace;
            ProtectedVirtualMachine wanted = ManifestOf(snapshot, space, name ?? snapshot.Definition.Name, isClone);
            wanted = await WithoutMissingCdsAsync(installation, wanted, token);
            await RunAsync(installation, parsed, new(snapshot, backups, wanted, isClone), token);
            return ExitCode.Ok;
        });
    }

    /// <summary>The annotations keep the operator from creating empty volumes for the disks.</summary>
    public static ProtectedVirtualMachine ManifestOf(VmSnapshot snapshot, string inNamespace, string name, bool isClone)
    {
        ProtectedVirtualMachine vm = snapshot.Definition.ToVm(inNamespace, name);
        Dictionary<string, string> annotations = new(isClone ? [] : vm.Metadata.Annotations!, StringComparer.Ordinal)
        {
            [SourceAnnotation] = snapshot.MarkOf(isClone),
        };
        foreach (VmDiskSpec disk in vm.Spec.AllDisks.Where(disk => disk.Size is not null))
        {
            annotations[VmVolumes.UsedPrefix + disk.Name] = vm.VolumeNameOf(disk);
        }

        return vm with
        {
            Metadata = vm.Metadata with { Annotations = annotations },
            Spec = !isClone ? vm.Spec : vm.Spec with
            {
                Uuid = null,
                Serial = null,
                Networks = [.. vm.Spec.Networks.Select(n => n with { Mac = null, Address = null })],
            },
        };
    }

    /// <summary>A snapshot does not hold a shared CD. If its volume is gone, the drive is empty, so that the VM can boot.</summary>
    public static async Task<ProtectedVirtualMachine> WithoutMissingCdsAsync(
        IInstallation installation, ProtectedVirtualMachine vm, CancellationToken token)
    {
        List<VmDiskSpec> disks = [];
        foreach (VmDiskSpec disk in vm.Spec.Disks)
        {
            bool isMissing = disk is { Shared: true, Ejected: not true }
                && await installation.Manifests.FindVolumeAsync(vm.Metadata.Namespace, vm.VolumeNameOf(disk), token)
                    is not { Spec.ReadOnly: true };
            disks.Add(isMissing ? disk with { Ejected = true } : disk);
            if (isMissing)
            {
                Console.WriteLine(Printable.Of($"the drive {disk.Name} is empty, because there is no read-only volume {disk.Volume}"));
            }
        }

        return vm with { Spec = vm.Spec with { Disks = disks } };
    }

    /// <summary>Gives each disk whose volume's name is taken a free one, such as shop-root-2. The former volume is left alone.</summary>
    public static async Task<ProtectedVirtualMachine> WithFreeVolumeNamesAsync(ProtectedVirtualMachine vm, Func<string, Task<bool>> isTaken)
    {
        Dictionary<string, string> annotations = new(vm.Metadata.Annotations!, StringComparer.Ordinal);
        HashSet<string> own = [.. vm.VolumeNames(), .. vm.SharedVolumes()];
        VmSpec spec = vm.Spec;
        foreach (VmDiskSpec disk in vm.Spec.AllDisks)
        {
            string former = vm.VolumeNameOf(disk), name = former;
            for (int number = 2; await isTaken(name) || (name != former && !own.Add(name)); number++)
            {
                name = $"{former[..Math.Min(former.Length, MaxStemLength)]}-{number}";
            }

            spec = name == former ? spec : spec.WithVolume(disk, name);
            if (annotations.ContainsKey(VmVolumes.UsedPrefix + disk.Name))
            {
                annotations[VmVolumes.UsedPrefix + disk.Name] = name;
            }
        }

        return vm with { Metadata = vm.Metadata with { Annotations = annotations }, Spec = spec };
    }

    /// <summary>The user's own manifest would otherwise give the disk its former volume again.</summary>
    private static void AnnounceVolumeNames(ProtectedVirtualMachine wanted, ProtectedVirtualMachine created)
    {
        foreach ((string former, VmDiskSpec disk) in wanted.VolumeNames().Zip(created.Spec.AllDisks))
        {
            if (created.VolumeNameOf(disk) is var name && name != former)
            {
                Console.WriteLine($"the name {former} is taken, so the disk {disk.Name} has the volume {name}. "
                    + "If you keep a manifest of the VM, give "
                    + (created.Spec.IsFirmwareDisk(disk) ? $"it `firmwareVolume: {name}`" : $"that disk `volume: {name}`"));
            }
        }
    }

    /// <summary>The Service is created with the rights of this user, who has not written the definition.</summary>
    public static void AnnouncePorts(Mode mode, ProtectedVirtualMachine wanted, ProtectedVirtualMachine? present)
    {
        if (!mode.IsLocal && wanted.Spec.Networks.Any(network => network.Ports.Count > 0)
            && (present is null || PortsOf(present) != PortsOf(wanted)))
        {
            Console.WriteLine(Printable.Of($"{wanted.Metadata.Name} gets {PortsOf(wanted)}"));
        }

        static string PortsOf(ProtectedVirtualMachine vm) => $"a Service of the type {vm.Spec.ServiceType} with the ports "
            + string.Join(", ", vm.Spec.Networks.SelectMany(network => network.Ports).Select(port => port.Port));
    }

    private static async Task RunAsync(IInstallation installation, ParseResult parsed, Restore restore, CancellationToken token)
    {
        (VmSnapshot snapshot, IBackups? backups, ProtectedVirtualMachine wanted, bool isClone) = restore;
        (IManifests manifests, Mode mode, string space) = (installation.Manifests, installation.Mode, wanted.Metadata.Namespace);
        ProtectedVirtualMachine? vm = await manifests.FindVmAsync(wanted.Metadata.Name, token);
        bool isReturning = !isClone && wanted.Metadata.Name == snapshot.Definition.Name;
        bool isNew = vm is null || !IsUnfinished(vm, wanted);
        bool isRevertible =
            isNew && isReturning && backups is null && await VmRevertCommand.IsRevertibleAsync(installation, snapshot, vm, token);
        if (vm is not null && isNew)
        {
            throw new CommandException(ExitCode.Usage, $"a VM '{vm.Metadata.Name}' exists already. " + (
                vm.Metadata.DeletionTimestamp is not null ? "It is being deleted. Repeat this command when it is gone"
                : isRevertible ? $"Choose another name, or run `{mode.Command} vm revert {snapshot.Name}`"
                : !mode.IsLocal ? "Choose another name, or delete that VM first"
                : isReturning ? "Give the restored VM another --name or --dir, or restore single disks"
                : "Choose another name"));
        }

        // The volumes of the deleted VM keep their names, so its manifest still finds them.
        if (isRevertible)
        {
            await VmRevertCommand.RevertAsync(parsed, installation, snapshot, found: null, parsed.GetValue(Start), token);
            return;
        }

        ProtectedVirtualMachine planned = vm ?? (!isReturning ? wanted
            : await WithFreeVolumeNamesAsync(wanted, async name => await manifests.FindVolumeAsync(space, name, token) is not null));
        List<ReplicatedVolume> missing = [];
        foreach (ReplicatedVolume volume in VolumesOf(planned, snapshot))
        {
            ReplicatedVolume? found = await manifests.FindVolumeAsync(space, volume.Metadata.Name, token);
            missing.AddRange(found is null ? [volume]
                : vm is not null && found is { Metadata.DeletionTimestamp: null } && found.Spec.Source == volume.Spec.Source ? []
                : throw SnapshotNames.VolumeExists(volume.Metadata.Name));
        }

        await VmSnapshot.RequireSurroundingsAsync(installation, wanted, token);
        AnnouncePorts(mode, wanted, vm);
        IReadOnlyList<SecretManifest> secrets = ManifestFiles.Read(parsed.GetValue(Secrets) ?? []).Secrets;
        vm = await manifests.CreateAsync(planned, missing, secrets, parsed.TimeoutOfRequest(), token);
        AnnounceVolumeNames(wanted, vm);
        FillWatch[] fills = [.. vm.VolumeNames().Zip(snapshot.Disks, (name, disk) => Watch(disk.Row, new(space, name)))];
        await FillWatch.UntilAllReadyAsync(fills, parsed.GivenTimeout(), token);
        Console.WriteLine($"{installation.NameOf(space, vm.Metadata.Name)} is {(isClone ? "cloned" : "restored")} from {snapshot.Name}"
            + (parsed.GetValue(Start) || vm.Spec.Running ? ""
                : QuotedCommands.Complete($". Boot it with `{mode.Command} vm start {vm.Metadata.Name}`")));
        await VmRevertCommand.FinishAsync(parsed, installation, vm, parsed.GetValue(Start), new() { [SourceAnnotation] = null }, token);

        FillWatch Watch(SnapshotRow source, ObjectKey volume) => backups?.Watch(source, volume) ?? FillWatch.Of(installation, volume);
    }

    /// <summary>True if an interrupted command has created this VM from the same snapshot. A guest that has run has changed it.</summary>
    private static bool IsUnfinished(ProtectedVirtualMachine found, ProtectedVirtualMachine wanted) =>
        found is { Metadata.DeletionTimestamp: null, Status: null or { Record.Term: 0 } }
        && found.Metadata.Annotations?.GetValueOrDefault(SourceAnnotation) == wanted.Metadata.Annotations![SourceAnnotation];

    private static IEnumerable<ReplicatedVolume> VolumesOf(ProtectedVirtualMachine vm, VmSnapshot snapshot) => vm.Spec.AllDisks.Zip(
        snapshot.Disks,
        (disk, source) => new ReplicatedVolume
        {
            Metadata = vm.NewVolumeFor(disk)?.Metadata ?? new() { Name = vm.VolumeNameOf(disk), Namespace = vm.Metadata.Namespace },
            Spec = RestoreCommand.SpecFor(source.Row, source.Volume),
        });

    /// <param name="Backups">Null if the snapshot is not imported from them.</param>
    private sealed record Restore(VmSnapshot Snapshot, IBackups? Backups, ProtectedVirtualMachine Wanted, bool IsClone);
}
