using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

internal static class BackupCommands
{
    private static readonly Option<bool> Quick = new("--quick") { Description = "Only look for missing and truncated files" };

    private static readonly Argument<string?> Volume =
        new("volume") { Description = "Only the backups of this volume (default: all)", Arity = ArgumentArity.ZeroOrOne };

    public static Command Create(Mode mode)
    {
        Command backup = new("backup", mode.IsLocal
            ? "Keep encrypted, incremental backups in a directory, in restic's format"
            : "Find, check, repair and purge backups, also those of a former cluster");
        Command[] own = mode.IsLocal ? LocalBackupCommands.Create() : ClusterBackupCommands.Create();
        Array.ForEach([List(mode), .. own, Check(mode), Repair(mode)], backup.Add);
        return backup;
    }

    private static Command List(Mode mode)
    {
        Command command = new("list", mode.IsLocal
            ? "Show the backups in a directory, oldest first"
            : "Show the backups of all namespaces, or of the one that -n names") { Documents.Format };
        return mode.Request(command.WithBackups(mode), async (installation, parsed, token) =>
        {
            await using IBackups backups = (await BackupOptions.OpenAsync(installation, parsed, token))!;
            BackupTable.Write(await backups.ListAsync(token), parsed.GetValue(Documents.Format));
            return ExitCode.Ok;
        });
    }

    private static Command Check(Mode mode) => Checking(
        mode,
        new("check", "Read backups back, and report those that cannot be restored. Exits with 1 if it finds damage") { Quick },
        repairs: false);

    private static Command Repair(Mode mode) => Checking(
        mode, new("repair", "Check backups, save what is intact, and store the lost data again from snapshots and volumes"), repairs: true);

    private static Command Checking(Mode mode, Command command, bool repairs)
    {
        command.Add(Volume);
        command.Add(ClusterOptions.AllNamespaces);
        return mode.Request(mode.IsLocal ? command.WithBackups(mode) : command, async (installation, parsed, token) =>
        {
            await using DirectoryBackups? directory = mode.IsLocal ? await DirectoryBackups.OpenAsync(installation, parsed, token) : null;
            string? scope = parsed.GetValue(ClusterOptions.AllNamespaces) ? null : installation.Namespace, volume = parsed.GetValue(Volume);
            IBackupChecks checks = directory is not null
                ? new DirectoryChecks(directory)
                : new SnapshotChecks((ClusterConnection)installation, scope, parsed.GivenTimeout());
            string request = parsed.GetValue(Quick) ? CheckRequests.New(BackupCheck.QuickPrefix) : CheckRequests.New();
            return CheckReport.Write(
                await (repairs ? checks.RepairAsync(volume, token) : checks.CheckAsync(volume, request, token)), repairs);
        });
    }
}
