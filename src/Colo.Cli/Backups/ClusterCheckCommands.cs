using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Checks and repairs the backups of snapshot objects. It annotates them, so it needs no rights beyond them.</summary>
internal static class ClusterCheckCommands
{
    public static Command Check()
    {
        Command command = new("check", CheckReport.CheckHelp) { CheckReport.Volume, CheckReport.Quick, ClusterOptions.AllNamespaces };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            SnapshotClient client = new(cluster);
            List<SnapshotRow> rows = await SelectAsync(parsed, client, token);
            return Report(await RequestAsync(parsed, client, rows, CheckReport.RequestOf(parsed), token), wasRepaired: false);
        });
        return command.OnCluster();
    }

    public static Command Repair()
    {
        Command command = new("repair", CheckReport.RepairHelp) { CheckReport.Volume, ClusterOptions.AllNamespaces };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            SnapshotClient client = new(cluster);
            List<SnapshotRow> rows = await SelectAsync(parsed, client, token);
            rows = await RequestAsync(parsed, client, rows, CheckReport.Request(BackupCheck.RepairPrefix), token);

            // A quick check must not hide that the repair has failed.
            ILookup<bool, SnapshotRow> byFailure = rows.ToLookup(row => row.Status.Backup!.Check?.Reason is not null);
            return Report([.. await HealAsync(parsed, client, [.. byFailure[false]], token), .. byFailure[true]], wasRepaired: true);
        });
        return command.OnCluster();
    }

    /// <returns>The rows with their answers.</returns>
    public static async Task<List<SnapshotRow>> RequestAsync(
        ParseResult parsed, SnapshotClient client, List<SnapshotRow> rows, string request, CancellationToken token)
    {
        List<SnapshotRow> answered = [];
        foreach (IGrouping<string, SnapshotRow> repository in rows.GroupBy(RepositoryOf, StringComparer.Ordinal))
        {
            // A schedule may have deleted some while another repository was read.
            foreach (SnapshotRow row in await UntilAsync(parsed, client, repository, _ => true, token))
            {
                await client.AnnotateAsync(row, [new(BackupCheck.RequestAnnotation, request)], token);
            }

            answered.AddRange(await UntilAsync(parsed, client, repository, status => status.Backup!.Check?.Request == request, token));
        }

        return answered;
    }

    private static async Task<List<SnapshotRow>> HealAsync(
        ParseResult parsed, SnapshotClient client, List<SnapshotRow> rows, CancellationToken token)
    {
        // The operator uploads each damaged snapshot that a node still has. That can heal the others too.
        await UntilAsync(parsed, client, rows, now => now.Phase != SnapshotPhase.Uploading || now.Backup!.Reason is not null, token);
        rows = await RequestAsync(parsed, client, rows, CheckReport.Request(BackupCheck.QuickPrefix), token);
        SnapshotRow[] damaged = [.. rows.Where(row => row.Status.Backup!.Damage is not null && row.Snapshot.Spec.Volume is not null)];
        foreach (SnapshotRow row in damaged.DistinctBy(RepositoryOf, StringComparer.Ordinal))
        {
            try
            {
                await TakeCommand.BackUpAgainAsync(parsed, client, row, token);
            }
            catch (CommandException e)
            {
                await Console.Error.WriteLineAsync($"{row.Source} has no new backup: {e.Message}");
            }
        }

        return damaged.Length == 0 ? rows : await RequestAsync(parsed, client, rows, CheckReport.Request(BackupCheck.QuickPrefix), token);
    }

    /// <summary>Leaves out the snapshots that are deleted or lose their target meanwhile.</summary>
    private static async Task<List<SnapshotRow>> UntilAsync(
        ParseResult parsed, SnapshotClient client, IEnumerable<SnapshotRow> rows, Predicate<SnapshotStatus> isDone, CancellationToken token)
    {
        List<SnapshotRow> done = [];
        foreach (SnapshotRow row in rows)
        {
            SnapshotStatus? status =
                await client.UntilAsync(row, now => !HasBackup(now) || isDone(now!), parsed.TimeoutOfCopy(), "It continues", token);
            done.AddRange(HasBackup(status) ? [row with { Snapshot = row.Snapshot with { Status = status } }] : []);
        }

        return done;
    }

    private static async Task<List<SnapshotRow>> SelectAsync(ParseResult parsed, SnapshotClient client, CancellationToken token)
    {
        string? scope = parsed.GetValue(ClusterOptions.AllNamespaces) ? null : client.Cluster.Namespace;
        string? volume = parsed.GetValue(CheckReport.Volume);
        List<SnapshotRow> rows = [.. (await client.ListAsync(scope, token)).Where(row => row.IsOf(volume) && HasBackup(row.Status))];
        return rows.Count > 0 ? rows : throw new CommandException(
            ExitCode.Usage,
            $"no snapshot{(volume is null ? "" : $" of '{volume}'")}{(scope is null ? "" : $" in namespace '{scope}'")} has a backup. "
            + $"For the backups of a former cluster, first run `{CalledAs.Command} backup import`");
    }

    private static bool HasBackup(SnapshotStatus? status) => status is { Phase: not SnapshotPhase.Deleting, Backup.Reference: not null };

    private static string RepositoryOf(SnapshotRow row) =>
        $"{row.Snapshot.Spec.BackupTarget}/{StoredBackup.RepositoryIn(row.Status.Backup!.Reference!)}";

    private static int Report(List<SnapshotRow> rows, bool wasRepaired) => CheckReport.Write(
        rows.ConvertAll(row => new CheckedBackup(
            row.Source.Length > 0 ? $"{row.Namespace}/{row.Source}" : RepositoryOf(row),
            row.Name,
            row.Status.Backup!.Damage,
            row.Status.Backup switch
            {
                { Reason: { } reason } upload => $"{reason}: {upload.Message}",
                { Check: { Reason: { } reason } check } => $"{reason}: {check.Message}",
                _ => null,
            })),
        wasRepaired);
}
