using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The commands for backups that only a cluster has.</summary>
internal static class ClusterBackupCommands
{
    public static Command[] Create() => [Import(), Purge()];

    private static Command Import()
    {
        Argument<string[]> ids = new("backup")
        {
            Description = "ID of a backup, or the name of its snapshot (default: the newest of each volume)",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<bool> all = new("--all") { Description = "Import the older backups too" };
        Command command = new("import", "Create snapshot objects for backups, so that they can be restored. It copies no data")
        {
            ids, all, WaitOptions.Wait,
        };
        return Mode.ClusterRequest(command.WithBackups(Mode.Cluster), async (cluster, parsed, token) =>
        {
            TargetBackups backups = await TargetBackups.OpenAsync(cluster, parsed, token);
            CatalogEntry[] found = await backups.ListAsync(token);
            CatalogEntry[] chosen = parsed.GetValue(ids) is [_, ..] wanted
                ? [.. wanted.SelectMany(id => found.Named(id) ?? throw Missing($"no backup '{id}'"))]
                : parsed.GetValue(all) ? found
                : NewestBackups.Of(found, warning => Console.Error.WriteLine(Printable.Of(warning)));
            chosen = chosen.Length > 0 ? chosen : throw Missing("no backups");
            return await ImportAsync(cluster, parsed, backups, chosen, token);

            CommandException Missing(string what) => new(ExitCode.Usage, $"{what} in {backups.Place}");
        });
    }

    private static Command Purge()
    {
        Argument<string[]> ids =
            new("backup") { Description = "ID of a deleted backup, or the name of its snapshot", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> all = new("--all") { Description = "Purge the deleted backups of all namespaces, or of the one that -n names" };
        Command command = new("purge", "Delete for good the backups whose snapshots were deleted") { ids, all };
        return Mode.ClusterRequest(command.WithBackups(Mode.Cluster), async (cluster, parsed, token) =>
        {
            string[] wanted = parsed.GetValue(ids) ?? [];
            if (wanted.Length > 0 == parsed.GetValue(all))
            {
                throw new CommandException(ExitCode.Usage, "give either backups or --all");
            }

            TargetBackups backups = await TargetBackups.OpenAsync(cluster, parsed, token);
            CatalogEntry[] found = await backups.ListAsync(token);
            CatalogEntry[] deleted = [.. found.Where(backup => backup.DeletedAt is not null)];
            CatalogEntry[] chosen = wanted.Length == 0 ? deleted : [.. wanted.SelectMany(id => deleted.Named(id) ?? throw Refusal(id))];
            await backups.PurgeAsync([.. chosen.Distinct()], token);
            return ExitCode.Ok;

            CommandException Refusal(string id) => new(
                ExitCode.Usage,
                found.Named(id) is null ? $"no backup '{id}' in {backups.Place}"
                : $"the backup '{id}' is not deleted. Delete the snapshot that made it, or use `restic forget` if that is gone");
        });
    }

    /// <summary>Continues after a backup that fails, such as one whose namespace does not exist yet.</summary>
    private static async Task<int> ImportAsync(
        ClusterConnection cluster, ParseResult parsed, TargetBackups target, CatalogEntry[] backups, CancellationToken token)
    {
        StandardSnapshots? standard = await StandardSnapshots.FindAsync(cluster, token);
        List<(CatalogEntry Backup, SnapshotRow Row)> created = [];
        int failures = 0;
        foreach (CatalogEntry backup in backups)
        {
            await TryAsync(backup, async () =>
            {
                SnapshotRow row = await target.EnsureAsync(backup, token);
                await (row.Claim is not null && standard is not null ? standard.PublishAsync(row, token) : Task.CompletedTask);
                created.Add((backup, row));
            });
        }

        foreach ((CatalogEntry backup, SnapshotRow row) in created)
        {
            await TryAsync(backup, async () =>
            {
                if (parsed.GetValue(WaitOptions.Wait))
                {
                    await cluster.UntilAsync(
                        row,
                        s => s is { Phase: SnapshotPhase.Ready } or { Backup.Damage.Reason: UnreadableBlocks.Reason },
                        parsed.TimeoutOfRequest(),
                        "Its object exists",
                        token);
                }

                string gaps = backup.Unreadable is { } lost ? $", but {lost.Message}" : "";
                Console.WriteLine(
                    Printable.Of($"backup {backup.ShortId()} is the snapshot {row.Namespace}/{row.Name}{gaps}", maxLength: 800));
            });
        }

        return failures == 0 ? ExitCode.Ok : throw new CommandException(
            ExitCode.Failed, $"{failures} of {backups.Length} backups are not imported. Remove the cause, and repeat this command");

        async Task TryAsync(CatalogEntry backup, Func<Task> step)
        {
            try
            {
                await step();
            }
            catch (CommandException e)
            {
                failures++;
                await Console.Error.WriteLineAsync(
                    Printable.Of($"backup {backup.ShortId()} of {backup.Claim ?? backup.Volume}: {e.Message}"));
            }
        }
    }
}
