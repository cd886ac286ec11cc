using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The commands for backups that only a local installation has. On a cluster, a backup belongs to a snapshot.</summary>
internal static class LocalBackupCommands
{
    private static readonly Argument<string> Backup =
        new("backup") { Description = "ID of a backup, or a volume or snapshot for its newest backup" };

    public static Command[] Create() => [Take(), Restore(), Export()];

    private static Command Take()
    {
        Argument<string[]> volumes = TakeCommand.Volumes(Mode.Local);
        Option<string> to = new("--to") { Description = "Directory for the backups", HelpName = "DIR", Required = true };
        Option<string?> existing = new("--snapshot") { Description = "Back up this snapshot instead of a new one", HelpName = "NAME" };
        Command command = new("create", "Take a snapshot, and store what has changed since the last backup")
        {
            volumes, to, BackupPassword.File, SnapshotOptions.Vm, existing, SnapshotOptions.Full,
        };
        return Mode.Local.Request(command, async (installation, parsed, token) =>
        {
            string[] names = parsed.GetValue(volumes) ?? [];
            SnapshotRequest request = new(SnapshotVerb.Create, parsed.GetValue(existing)) { Vm = parsed.GetValue(SnapshotOptions.Vm) };
            if (request.Name is not null && (request.Vm is not null || names.Length > 0))
            {
                throw new CommandException(ExitCode.Usage, "--snapshot excludes a volume and --vm");
            }

            await using DirectoryBackups backups = await DirectoryBackups.OpenAsync(installation, parsed, token, to.Name);
            names = request.Name is null ? await TakeCommand.SelectAsync(installation, names, request.Vm, token) : [];
            bool isFull = parsed.GetValue(SnapshotOptions.Full);
            bool isComplete = await new DirectoryUploads(backups).TakeAsync(request with { Volumes = names }, isFull, token);
            return isComplete ? ExitCode.Ok : ExitCode.Failed;
        });
    }

    private static Command Restore()
    {
        Argument<string?> target =
            new("new-volume") { Description = "Name of the new volume (default: the former name)", Arity = ArgumentArity.ZeroOrOne };
        Command command = new("restore", "Copy a backup into a new volume. Starts the agents if necessary, like `up`")
        {
            Backup, target, SnapshotOptions.SkipDamaged,
        };
        return Mode.Local.Request(command.WithBackups(Mode.Local), async (installation, parsed, token) =>
        {
            await using DirectoryBackups backups = await DirectoryBackups.OpenAsync(installation, parsed, token);
            backups.SkipsDamaged = parsed.GetValue(SnapshotOptions.SkipDamaged);
            CatalogEntry found = await FindAsync(backups, parsed.GetValue(Backup)!, token);
            string name = SnapshotNames.RequireForVolume(parsed.GetValue(target) ?? found.Volume ?? "");
            SnapshotRow row = await backups.ImportAsync(found, token);
            ReplicatedVolume volume = new() { Metadata = new() { Name = name }, Spec = RestoreCommand.SpecFor(row, origin: null) };
            await installation.Manifests.CreateAsync([volume], token);
            FillWatch watch = backups.Watch(row, new(installation.Namespace, name));
            RestoreCommand.Announce(Mode.Local, name, await watch.UntilReadyAsync(parsed.GivenTimeout(), token));
            if (backups.SkipsDamaged)
            {
                BackupDamage? skipped = (await backups.OpenAsync(found.Reference, token)).Skipped;
                RestoreCommand.WriteSkipped(name, skipped is null ? null : BackupLoss.Of(skipped, int.MaxValue));
            }

            return ExitCode.Ok;
        });
    }

    private static Command Export()
    {
        Command command = new("export", ExportSockets.Description) { Backup, ExportSockets.Directory };
        return Mode.Local.Request(command.WithBackups(Mode.Local), async (installation, parsed, token) =>
        {
            await using DirectoryBackups backups = await DirectoryBackups.OpenAsync(installation, parsed, token);
            CatalogEntry found = await FindAsync(backups, parsed.GetValue(Backup)!, token);

            // A tag is foreign text, and must not choose the socket's directory.
            string name = found.Volume is { } volume && VolumeRules.IsName(volume) ? volume : found.ShortId();
            await ExportSockets.RunAsync(parsed, [new(name, ConnectAsync)], token);
            return ExitCode.Ok;

            async Task<Stream> ConnectAsync()
            {
                await backups.OpenAsync(found.Reference, token, isRandom: true);
                return await backups.Process.ConnectToBackupAsync(token);
            }
        });
    }

    private static async Task<CatalogEntry> FindAsync(DirectoryBackups backups, string wanted, CancellationToken token)
    {
        CatalogEntry[] all = await backups.ListAsync(token);
        return all.LastOrDefault(entry => entry.HasId(wanted)) ?? all.LastOrDefault(entry => entry.Volume == wanted)
            ?? all.LastOrDefault(entry => entry.Snapshot == wanted)
            ?? throw new CommandException(ExitCode.Usage, $"no backup '{wanted}'. See `coloctl local backup list`");
    }
}
