using Colo.Cli.Backups;
using Colo.Cli.Installation;
using Colo.Contracts;

namespace Colo.Cli.VmSnapshots;

/// <summary>A complete snapshot of a VM.</summary>
/// <param name="Disks">One for each disk of the definition, in its order.</param>
internal sealed record VmSnapshot(string Name, VmDefinition Definition, IReadOnlyList<(SnapshotRow Row, ReplicatedVolumeSpec Volume)> Disks)
{
    /// <summary>Identifies the work of a restore or a clone. A later snapshot can have the same name.</summary>
    public string MarkOf(bool isClone) => string.Join(
        ' ', [isClone ? "clone" : "restore", Name, .. Disks.Take(1).Select(disk => disk.Row.Snapshot.Spec.Backup ?? disk.Row.Status.Id)]);

    public static async Task<VmSnapshot> FindAsync(IInstallation installation, string name, TimeSpan? timeout, CancellationToken token)
    {
        IReadOnlyList<SnapshotRow> rows = await installation.Snapshots.NamedAsync(name, token);

        // The list shows the members, so a user may name one of them.
        rows = rows is [{ Snapshot.Spec.Group: { } group }] && group != name
            ? await installation.Snapshots.NamedAsync(group, token)
            : rows;
        return rows[0].Snapshot.Spec switch
        {
            { Vm: null } => throw new CommandException(
                ExitCode.Usage, $"{name} is no snapshot of a VM. `{installation.Mode.Command} snapshot restore` restores its disks"),
            { Backup: not null } imported => throw new CommandException(
                ExitCode.Usage, $"{name} is the backup of one disk. Run `vm restore {imported.Vm} --target {imported.BackupTarget}`"),
            var spec => await OfAsync(
                spec.Group ?? rows[0].Name, [.. rows.Select(row => (row.Snapshot.Spec.Volume!, row))],
                () => installation.Snapshots.ReadDefinitionAsync(rows[0], timeout, token)),
        };
    }

    /// <summary>Imports the newest complete backup of the VM with this name, or else the backup of that snapshot.</summary>
    public static async Task<VmSnapshot> ImportAsync(IInstallation installation, IBackups backups, string name, CancellationToken token)
    {
        Mode mode = installation.Mode;
        IEnumerable<CatalogEntry> own =
            (await backups.ListAsync(token)).Where(backup => mode.IsLocal || backup.UserNamespace() == installation.Namespace);
        CatalogEntry[] chosen = Newest(own, name, warning => Console.Error.WriteLine(Printable.Of(warning)))
            ?? throw new CommandException(
                ExitCode.Usage,
                $"{backups.Place} has no complete backup of a VM or snapshot '{installation.NameOf(installation.Namespace, name)}'. "
                + $"`{mode.Command} backup {(mode.IsLocal ? "restore" : "import")}` reads the backups of single disks");
        List<(string, SnapshotRow)> members = [];
        foreach (CatalogEntry backup in chosen)
        {
            members.Add((backup.Volume ?? "", await backups.ImportAsync(backup, token)));
        }

        Console.WriteLine(Printable.Of($"the backup {chosen[0].Group} of {chosen[0].Vm} is from {chosen[0].Time:u}"));
        return await OfAsync(chosen[0].Group ?? name, members, () => backups.ReadDefinitionAsync(members[0].Item2, token));
    }

    /// <param name="backups">Oldest first.</param>
    public static CatalogEntry[]? Newest(IEnumerable<CatalogEntry> backups, string name, Action<string> warn)
    {
        foreach (CatalogEntry[] group in backups.Where(backup => backup.Vm is not null && (backup.Vm == name || backup.Group == name))
            .GroupBy(backup => (backup.Group, backup.Time))
            .Select(members => members.DistinctBy(member => member.Volume, StringComparer.Ordinal).ToArray()).Reverse())
        {
            int whole = group.Count(member => member.Unreadable is null);
            if (whole >= (group[0].GroupSize ?? 1))
            {
                return group;
            }

            string which = whole < group.Length ? " without gaps" : "";
            warn($"the backup {group[0].Group} has {whole} of its {group[0].GroupSize} disks{which}, so it is skipped");
        }

        return null;
    }

    /// <summary>Fails if the VM could not boot, or would disturb another one.</summary>
    public static async Task RequireSurroundingsAsync(IInstallation installation, ProtectedVirtualMachine vm, CancellationToken token)
    {
        if (await installation.Manifests.ObstacleAsync(vm, token) is { } obstacle)
        {
            throw new CommandException(ExitCode.Failed, obstacle);
        }
    }

    /// <param name="read">Returns the encoded definition.</param>
    private static async Task<VmSnapshot> OfAsync(string name, List<(string Volume, SnapshotRow Row)> members, Func<Task<string>> read)
    {
        if (members.Select(member => member.Row).FirstOrDefault(row => !row.IsReadable) is { } unready)
        {
            throw new CommandException(
                ExitCode.Failed, $"the snapshot {unready.Name} is {unready.Phase}. {unready.Status.Message}".TrimEnd());
        }

        VmDefinition definition = await DefinitionInAsync(members[0].Row, read);
        if (members[0].Row.Snapshot.Spec.Vm is { } vm && vm != definition.Name)
        {
            throw new CommandException(ExitCode.Failed, $"the snapshot {name} of {vm} has the definition of another VM");
        }

        return new(name, definition, [.. definition.ToVm("", definition.Name).VolumeNames().Select(DiskOf)]);

        (SnapshotRow, ReplicatedVolumeSpec) DiskOf(string volume) =>
            members.Find(member => member.Volume == volume).Row is { } row
            && definition.Volumes.TryGetValue(volume, out ReplicatedVolumeSpec? spec)
                ? (row, spec)
                : throw new CommandException(
                    ExitCode.Failed, Printable.Of($"the snapshot {name} is incomplete. It lacks the volume {volume}"));
    }

    private static async Task<VmDefinition> DefinitionInAsync(SnapshotRow row, Func<Task<string>> read)
    {
        try
        {
            return VmDefinition.Decode(await read() is [_, ..] text ? text : throw new InvalidDataException("it is missing"));
        }
        catch (InvalidDataException e)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"the VM's definition in {row.Name} cannot be read: {Printable.Of(e.Message)}. Its disks can be restored as volumes");
        }
    }
}
