using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Backups;

/// <summary>Reads a backup target through the operator, because only colo-backup has the bucket's keys and password.</summary>
internal static class ClusterBackupCommands
{
    /// <summary>The operator reads every repository of a page before it answers.</summary>
    private static readonly TimeSpan PageTimeout = TimeSpan.FromMinutes(5), Poll = TimeSpan.FromMilliseconds(250);

    /// <summary>The operator must purge them within the time of a page.</summary>
    private const int PurgesPerRequest = 50;

    private static readonly Option<string> Target = new("--target")
    {
        Description = "Name of a backup target of the chart",
        HelpName = "NAME",
        Required = true,
    };

    public static Command Create() => new("backup", "Find, check, repair and purge backups, also those of a former cluster")
    {
        List(), Import(), Purge(), ClusterCheckCommands.Check(), ClusterCheckCommands.Repair(),
    };

    /// <summary>The backups in the current namespace, oldest first.</summary>
    public static async Task<(CatalogEntry[] Backups, string Home)> ReadOwnAsync(
        ParseResult parsed, ClusterConnection cluster, string target, CancellationToken token)
    {
        string home = await HomeAsync(parsed, cluster, token);
        return ([.. (await ReadAsync(parsed, cluster, target, home, token)).Where(b => NamespaceOf(b) == cluster.Namespace)], home);
    }

    private static Command List()
    {
        Command command = new("list", "Show the backups of all namespaces, or of the one that -n names")
        {
            Target, Documents.Format, NodeClient.OperatorNamespace,
        };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            string home = await HomeAsync(parsed, cluster, token);
            BackupTable.Write(await ReadAsync(parsed, cluster, parsed.GetValue(Target)!, home, token), parsed.GetValue(Documents.Format));
        });
        return command.OnCluster();
    }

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
            ids, Target, all, NodeClient.OperatorNamespace, WaitOptions.Wait,
        };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            string home = await HomeAsync(parsed, cluster, token);
            CatalogEntry[] found = await ReadAsync(parsed, cluster, parsed.GetValue(Target)!, home, token);
            CatalogEntry[] chosen = parsed.GetValue(ids) is [_, ..] wanted
                ? [.. wanted.SelectMany(id => found.Named(id) ?? throw Missing($"no backup '{id}'"))]
                : parsed.GetValue(all) ? found
                : NewestBackups.Of(found, warning => Console.Error.WriteLine(Printable.Of(warning)));
            return await ImportAsync(parsed, new(cluster), home, chosen.Length > 0 ? chosen : throw Missing("no backups"), token);

            CommandException Missing(string what) => new(ExitCode.Usage, $"{what} in the target {parsed.GetValue(Target)}");
        });
        return command.OnCluster();
    }

    private static Command Purge()
    {
        Argument<string[]> ids =
            new("backup") { Description = "ID of a deleted backup, or the name of its snapshot", Arity = ArgumentArity.ZeroOrMore };
        Option<bool> all = new("--all") { Description = "Purge the deleted backups of all namespaces, or of the one that -n names" };
        Command command = new("purge", "Delete for good the backups whose snapshots were deleted")
        {
            ids, Target, all, NodeClient.OperatorNamespace,
        };
        command.SetAction(async (parsed, token) =>
        {
            (string[] wanted, string target) = (parsed.GetValue(ids) ?? [], parsed.GetValue(Target)!);
            if (wanted.Length > 0 == parsed.GetValue(all))
            {
                throw new CommandException(ExitCode.Usage, "give either backups or --all");
            }

            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            string home = await HomeAsync(parsed, cluster, token);
            CatalogEntry[] found = await ReadAsync(parsed, cluster, target, home, token);
            CatalogEntry[] deleted = [.. found.Where(backup => backup.DeletedAt is not null)];
            CatalogEntry[] chosen = wanted.Length == 0 ? deleted : [.. wanted.SelectMany(id => deleted.Named(id) ?? throw Refusal(id))];
            await PurgeAsync(parsed, cluster, home, [.. chosen.Distinct()], token);

            CommandException Refusal(string id) => new(
                ExitCode.Usage,
                found.Named(id) is null ? $"no backup '{id}' in the target {target}"
                : $"the backup '{id}' is not deleted. Delete the snapshot that made it, or use `restic forget` if that is gone");
        });
        return command.OnCluster();
    }

    private static async Task PurgeAsync(
        ParseResult parsed, ClusterConnection cluster, string home, CatalogEntry[] backups, CancellationToken token)
    {
        int left = backups.Length;
        foreach (CatalogEntry[] some in backups.Chunk(PurgesPerRequest))
        {
            JsonObject request = BackupCatalog.PurgeRequest(parsed.GetValue(Target)!, some.Select(backup => backup.Reference));
            foreach (CatalogEntry purged in (await PageAsync(parsed, cluster, home, request, token)).Entries)
            {
                Console.WriteLine(Printable.Of($"backup {purged.ShortId()} of {purged.Claim ?? purged.Volume} is purged"));
                left--;
            }
        }

        await (backups.Length == 0 ? Console.Error.WriteLineAsync("no deleted backups") : Task.CompletedTask);
        if (left > 0)
        {
            throw new CommandException(ExitCode.Failed, $"{left} of {backups.Length} backups were imported or removed meanwhile");
        }
    }

    /// <summary>Continues after a backup that fails, such as one whose namespace does not exist yet.</summary>
    private static async Task<int> ImportAsync(
        ParseResult parsed, SnapshotClient client, string home, CatalogEntry[] backups, CancellationToken token)
    {
        StandardSnapshots? standard = await StandardSnapshots.FindAsync(client.Cluster, token);
        List<(CatalogEntry Backup, SnapshotRow Row)> created = [];
        int failures = 0;
        foreach (CatalogEntry backup in backups)
        {
            await TryAsync(backup, async () =>
            {
                SnapshotRow row = await EnsureAsync(client, backup, parsed.GetValue(Target)!, home, token);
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
                    await client.UntilAsync(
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

    /// <summary>The name follows from the backup, so that a repeated import finds its object.</summary>
    public static async Task<SnapshotRow> EnsureAsync(
        SnapshotClient client, CatalogEntry backup, string target, string home, CancellationToken token)
    {
        if (backup.DeletedAt is { } deleted)
        {
            await Console.Error.WriteLineAsync($"the backup {backup.ShortId()} was deleted at {deleted:u}. The import takes that back");
        }

        VolumeClaim? claim = SnapshotClient.ParseClaim(backup.Claim);
        string dated = SnapshotNames.Dated(claim?.Name ?? backup.Volume ?? "backup", backup.Time);
        foreach (string name in (string[])[dated, $"{dated}-{backup.ShortId()}"])
        {
            ObjectMetadata metadata = new()
            {
                Name = SnapshotClient.ObjectName(name, claim),
                Namespace = claim is null ? NamespaceOf(backup) : home,
                Annotations = claim is null ? null
                    : SnapshotClient.OriginAnnotations(claim, SnapshotOrigin.Of(backup), backup.SnapshotName()),
            };
            SnapshotSpec spec = new() { BackupTarget = target, Backup = backup.Reference, Vm = backup.Vm };
            ReplicatedVolumeSnapshot snapshot = await client.FindAsync(new(metadata.Namespace, metadata.Name), token)
                ?? await client.CreateAsync(new() { Metadata = metadata, Spec = spec }, token);
            if (snapshot.Spec.Backup == backup.Reference && snapshot.Spec.BackupTarget == target)
            {
                return claim is null ? new(snapshot) : SnapshotRow.OfClaim(snapshot, claim, scope: null);
            }
        }

        throw new CommandException(ExitCode.Failed, $"another snapshot is named {dated}");
    }

    private static string NamespaceOf(CatalogEntry backup) => (backup.Claim ?? backup.Reference).Split('/')[0];

    private static async Task<string> HomeAsync(ParseResult parsed, ClusterConnection cluster, CancellationToken token) =>
        parsed.GetValue(NodeClient.OperatorNamespace)
        ?? ((await new NodeClient(cluster).ListAsync(name: null, token)).Select(node => node.Metadata.Namespace).Distinct().ToArray()
            is [var only] ? only : throw new CommandException(ExitCode.Usage, "there are several operators. Give --operator-namespace"));

    /// <returns>The backups, oldest first.</returns>
    private static async Task<CatalogEntry[]> ReadAsync(
        ParseResult parsed, ClusterConnection cluster, string target, string home, CancellationToken token)
    {
        string? scope = parsed.GetValue(ClusterOptions.Namespace);
        List<CatalogEntry> backups = [];
        string? after = null;
        do
        {
            CatalogPage page = await PageAsync(parsed, cluster, home, BackupCatalog.Request(target, after), token);
            backups.AddRange(page.Entries);
            page.Warnings.ToList().ForEach(warning => Console.Error.WriteLine(Printable.Of(warning)));
            after = page.Next;
        }
        while (after is not null);

        return [.. backups.Where(backup => scope is null || NamespaceOf(backup) == scope).OrderBy(backup => backup.Time)];
    }

    private static async Task<CatalogPage> PageAsync(
        ParseResult parsed, ClusterConnection cluster, string home, JsonObject request, CancellationToken token)
    {
        TimeSpan timeout = parsed.GetValue(WaitOptions.Timeout)?.Value ?? PageTimeout;
        ClusterObjects maps = new(cluster, "", "configmaps", "ConfigMap");
        OperatorLease lease = await OperatorLease.LookAsync(cluster, token);
        Resource<JsonObject> created = await maps.EnsureAsync(new(home, ""), request, token);
        for (long start = TimeProvider.System.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            string? answer = (string?)(await maps.FindAsync(created.Key, token))?.Value["binaryData"]?[BackupCatalog.AnswerKey];
            if (answer is null && TimeProvider.System.GetElapsedTime(start) <= timeout)
            {
                continue;
            }

            await maps.DeleteAsync(created, token);
            if (answer is not null)
            {
                CatalogPage page = BackupCatalog.Decode(Convert.FromBase64String(answer));
                return page.Error is null ? page : throw new CommandException(ExitCode.Failed, page.Error);
            }

            (bool? runs, string sentence) = await lease.EvaluateAsync(token);
            throw new CommandException(
                runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
                $"no list within {new Duration(timeout)}: {sentence}. It answers only if its chart has backup targets");
        }
    }
}
