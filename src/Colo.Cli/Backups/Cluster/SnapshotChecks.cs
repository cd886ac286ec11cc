using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Snapshots;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>Checks and repairs the backups of snapshot objects.</summary>
/// <param name="scope">Null: all namespaces.</param>
internal sealed class SnapshotChecks(ClusterConnection cluster, string? scope, TimeSpan? timeout) : IBackupChecks
{
    private readonly CheckRequests requests = new(cluster, timeout);

    public async Task<IReadOnlyList<CheckedBackup>> CheckAsync(string? volume, string request, CancellationToken token) =>
        Report(await requests.SubmitAsync(await SelectAsync(volume, token), request, token));

    public async Task<IReadOnlyList<CheckedBackup>> RepairAsync(string? volume, CancellationToken token)
    {
        List<SnapshotRow> rows =
            await requests.SubmitAsync(await SelectAsync(volume, token), CheckRequests.New(BackupCheck.RepairPrefix), token);

        // A quick check must not hide that the repair has failed.
        ILookup<bool, SnapshotRow> byFailure = rows.ToLookup(row => row.Status.Backup!.Check?.Reason is not null);
        return Report([.. await HealAsync([.. byFailure[false]], token), .. byFailure[true]]);
    }

    private async Task<List<SnapshotRow>> HealAsync(List<SnapshotRow> rows, CancellationToken token)
    {
        // The operator uploads each damaged snapshot that a node still has. That can heal the others too.
        await requests.UntilAsync(rows, now => now.Phase != SnapshotPhase.Uploading || now.Backup!.Reason is not null, token);
        rows = await requests.SubmitAsync(rows, CheckRequests.New(BackupCheck.QuickPrefix), token);
        SnapshotRow[] damaged = [.. rows.Where(row => row.Status.Backup!.Damage is not null && row.Snapshot.Spec.Volume is not null)];
        foreach (SnapshotRow row in damaged.DistinctBy(CheckRequests.RepositoryOf, StringComparer.Ordinal))
        {
            try
            {
                await BackUpAgainAsync(row, token);
            }
            catch (CommandException e)
            {
                await Console.Error.WriteLineAsync($"{row.Source} has no new backup: {e.Message}");
            }
        }

        return damaged.Length == 0 ? rows : await requests.SubmitAsync(rows, CheckRequests.New(BackupCheck.QuickPrefix), token);
    }

    /// <summary>Takes a new backup of a snapshot's volume, to the same target.</summary>
    private async Task BackUpAgainAsync(SnapshotRow former, CancellationToken token)
    {
        ListedVolume volume = await cluster.Volumes.FindAsync(former.Key.Namespace, former.Snapshot.Spec.Volume!, token)
            ?? throw new CommandException(ExitCode.Failed, "its volume is gone");
        string name = SnapshotNames.Dated($"repair-{former.Claim?.Name ?? volume.Name}", DateTimeOffset.UtcNow);
        SnapshotSpec spec = new() { BackupTarget = former.Snapshot.Spec.BackupTarget };
        SnapshotRow row = (await SnapshotGroups.CreateAsync(requests.Client, [volume], name, spec, token))[0];
        Console.WriteLine($"snapshot {row.Namespace}/{row.Name} {(await TakeCommand.WaitAsync(cluster, row, timeout, token)).Outcome}");
    }

    private async Task<List<SnapshotRow>> SelectAsync(string? volume, CancellationToken token)
    {
        List<SnapshotRow> rows =
            [.. (await cluster.Snapshots.ListAsync(scope, token)).Where(row => row.IsOf(volume) && CheckRequests.HasBackup(row.Status))];
        return rows.Count > 0 ? rows : throw new CommandException(
            ExitCode.Usage,
            $"no snapshot{(volume is null ? "" : $" of '{volume}'")}{(scope is null ? "" : $" in namespace '{scope}'")} has a backup. "
            + $"For the backups of a former cluster, first run `{CalledAs.Command} backup import`");
    }

    private static List<CheckedBackup> Report(List<SnapshotRow> rows) =>
        rows.ConvertAll(row => new CheckedBackup(
            row.Source.Length > 0 ? $"{row.Namespace}/{row.Source}" : CheckRequests.RepositoryOf(row),
            row.Name,
            row.Status.Backup!.Damage,
            row.Status.Backup switch
            {
                { Reason: { } reason } upload => $"{reason}: {upload.Message}",
                { Check: { Reason: { } reason } check } => $"{reason}: {check.Message}",
                _ => null,
            }));
}
