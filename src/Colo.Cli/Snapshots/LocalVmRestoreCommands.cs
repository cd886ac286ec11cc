using System.CommandLine;
using System.Net.NetworkInformation;
using Colo.Cli.Backups;
using Colo.Cli.Installation.Local;
using Colo.Cli.Manifests;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

/// <summary>Creates a VM and its volumes from a snapshot, or from backups in a directory.</summary>
internal static class LocalVmRestoreCommands
{
    private static readonly Argument<string> Snapshot =
        new("snapshot") { Description = "Name of a VM's snapshot. With --from, the VM's name selects its newest complete backup" };

    private static readonly Option<string> From = new("--from") { Description = "Look for it in these backups", HelpName = "DIR" };

    private static readonly Option<string[]> Secrets =
        new("--file", "-f") { Description = "Manifest of the Secret that the VM names", HelpName = "secret.yaml" };

    private static readonly Option<Duration> Timeout = LocalSnapshotCommands.CopyTimeout();

    public static Command Create(bool isClone) =>
        VmRestoreCommands.Declare(isClone, Snapshot, [From, BackupPassword.File, Secrets, Timeout], RunAsync);

    private static async Task RunAsync(ParseResult parsed, string? newName, bool isClone, CancellationToken token)
    {
        (LocalLayout layout, string given) = (parsed.Layout(), parsed.GetValue(Snapshot)!);
        IReadOnlyList<SecretManifest> secrets = ManifestFiles.Read(parsed.GetValue(Secrets) ?? []).Secrets;
        await using BackupProcess? backups = parsed.GetValue(From) is null
            ? null
            : await BackupProcess.StartAsync(LocalBackupCommands.DirectoryOf(parsed, From), BackupPassword.Read(parsed), token);
        VmSnapshot snapshot =
            backups is null ? await LocalVmSnapshotCommands.FindAsync(layout, given, token) : await FindAsync(backups, given, token);
        ProtectedVirtualMachine wanted = VmRestoreCommands.ManifestOf(
            snapshot, snapshot.Disks[0].Row.Key.Namespace, newName ?? snapshot.Definition.Name, isClone);
        if (wanted.Spec.Networks.Select(network => network.Bridge).OfType<string>()
            .Except(NetworkInterface.GetAllNetworkInterfaces().Select(found => found.Name)).FirstOrDefault() is { } bridge)
        {
            throw new CommandException(ExitCode.Failed, Printable.Of($"the VM needs the bridge {bridge}. Create it first"));
        }

        LocalState? state = LocalState.Load(layout);
        bool isReturning = !isClone && wanted.Metadata.Name == snapshot.Definition.Name;
        string advice = !isReturning ? "Choose another name"
            : backups is null ? $"Choose another name, or run `coloctl local vm revert {snapshot.Name}`"
            : "Give the restored VM another --name or --dir, or get single disks with `coloctl local backup restore`";
        ProtectedVirtualMachine? begun = state is null ? null : FindUnfinished(layout, state, wanted, advice);
        ProtectedVirtualMachine vm = begun
            ?? (isReturning ? await VmRestoreCommands.WithFreeVolumeNamesAsync(wanted, name => Task.FromResult(IsTaken(name))) : wanted);
        if (begun is null && vm.VolumeNames().FirstOrDefault(IsTaken) is { } taken)
        {
            throw new CommandException(ExitCode.Usage, $"a volume '{taken}' exists already. Choose another name");
        }

        ReplicatedVolume[] volumes = [.. VmRestoreCommands.VolumesOf(vm, snapshot)];
        await LocalSetup.ApplyAsync(
            layout, begun is not null ? new([], []) : new(volumes, [vm]) { Secrets = secrets }, foreground: false, restart: false, token);
        VmRestoreCommands.AnnounceVolumeNames(wanted, vm);

        await Task.WhenAll(volumes.Zip(snapshot.Disks, (volume, disk) => FillAsync(volume.Metadata.Name, disk.Row)));
        Console.WriteLine($"{vm.Metadata.Name} is {(isClone ? "cloned" : "restored")} from {snapshot.Name}"
            + (parsed.GetValue(VmRestoreCommands.Start) ? "" : $". Boot it with `coloctl local vm start {vm.Metadata.Name}`"));
        bool runs = parsed.GetValue(VmRestoreCommands.Start)
            || LocalState.LoadRequired(layout).Vms.Any(known => known.Name == vm.Metadata.Name && known.Manifest.Spec.Running);
        await LocalVmSnapshotCommands.PowerAsync(
            layout, vm.Metadata.Name, runs, new() { [VmRestoreCommands.SourceAnnotation] = null }, parsed.GetValue(Timeout), token);

        bool IsTaken(string name) => state?.Volumes.Any(volume => volume.Name == name) == true;

        Task FillAsync(string name, SnapshotRow source) => backups is null
            ? new FillWatch(name, async t => await LocalSnapshotCommands.StatusAsync(layout, name, t))
                .UntilReadyAsync(parsed.GetValue(Timeout), token)
            : LocalBackupCommands.FillAsync(layout, backups, new() { Reference = source.Snapshot.Spec.Backup }, source.Name, name, token);
    }

    /// <summary>The VM that an earlier run has created, or null. Throws if another VM has its name or its addresses.</summary>
    /// <param name="advice">What to do if the name is taken.</param>
    private static ProtectedVirtualMachine? FindUnfinished(LocalLayout layout, LocalState state, ProtectedVirtualMachine vm, string advice)
    {
        if (state.Vms.FirstOrDefault(known => known.Name == vm.Metadata.Name) is { } found)
        {
            return VmRestoreCommands.IsUnfinished(found.Manifest with { Status = new() { Record = found.LoadRecord(layout) } }, vm)
                ? found.Manifest
                : throw new CommandException(ExitCode.Usage, $"a VM '{found.Name}' exists already. {advice}");
        }

        VmSnapshot.RequireUnusedMacs(vm, state.Vms.Select(v => v.Manifest with { Metadata = v.Manifest.Metadata with { Uid = v.Uid } }));
        return null;
    }

    /// <summary>Opens each backup, so that one that is unreadable leaves no VM behind.</summary>
    private static async Task<VmSnapshot> FindAsync(BackupProcess backups, string name, CancellationToken token)
    {
        CatalogEntry[] chosen = VmSnapshot.Newest(
            (await backups.ListAsync(token)).Select(LocalBackupCommands.EntryOf), name, text => Console.Error.WriteLine(Printable.Of(text)))
            ?? throw new CommandException(
                ExitCode.Usage,
                $"no complete backup of a VM or its snapshot '{name}'. `coloctl local backup restore` restores single disks");
        OpenBackupReply[] opened = await Task.WhenAll(
            chosen.Select(backup => LocalBackupCommands.OpenAsync(backups, new() { Reference = backup.Reference }, token)));
        return await VmSnapshot.OfAsync(
            chosen[0].Group ?? name, [.. chosen.Select(backup => (backup.Volume ?? "", RowOf(backup)))],
            () => Task.FromResult(opened[0].Backup.VmDefinition));

        static SnapshotRow RowOf(CatalogEntry backup) => new(new()
        {
            Metadata = new() { Name = LocalBackupCommands.SourceOf(backup) },
            Spec = new() { Backup = backup.Reference },
            Status = new() { Phase = SnapshotPhase.Ready, Size = new(backup.SizeBytes) },
        });
    }
}
