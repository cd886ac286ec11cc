using Colo.Backup.Checks;
using Colo.Backup.Restic;
using Colo.Contracts;
using Prometheus;

namespace Colo.Backup.Retention;

/// <summary>Forgets the deleted backups whose time is over. It counts the others, because no tenant's quota does.</summary>
internal sealed class Purger(
    Repositories repositories,
    BackupFiles files,
    DeletionMarks marks,
    Pruner pruner,
    Checker checker,
    CollectorRegistry registry,
    TimeProvider time) : BackgroundService
{
    private readonly Gauge count = Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_backup_deleted_backups", "Deleted backups that can still be restored. They are counted every hour.", "namespace");

    private readonly Gauge bytes = Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_backup_deleted_bytes", "Bytes that the deleted backups have added to the target.", "namespace");

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        for (TimeSpan pause = Pruner.FirstSweep; ; pause = Pruner.SweepInterval)
        {
            await Task.Delay(pause, time, stoppingToken);
            if (repositories.Use.OnlyReads)
            {
                continue;
            }

            try
            {
                Dictionary<string, (int Count, long Bytes)> left = new(StringComparer.Ordinal);
                await foreach (string path in repositories.FindAsync("", "", stoppingToken))
                {
                    foreach (StoredBackup backup in await SweepAsync(path, stoppingToken))
                    {
                        string tenant = backup.Tags.ClaimNamespace is [_, ..] ofClaim ? ofClaim : StoredBackup.OwnerOf(backup.Tags);
                        (int Count, long Bytes) sum = left.GetValueOrDefault(tenant);
                        left[tenant] = (sum.Count + 1, sum.Bytes + backup.StoredBytes);
                    }
                }

                Show(left);
            }
            catch (BackupException e)
            {
                pruner.ReportFailure("searching for deleted backups to prune", e);
            }
        }
    }

    /// <returns>The deleted backups that stay. None after a failure, which the next sweep retries.</returns>
    private async Task<IEnumerable<StoredBackup>> SweepAsync(string path, CancellationToken token)
    {
        try
        {
            IReadOnlyDictionary<string, DateTimeOffset> deleted = await marks.ListAsync(path, token);
            if (deleted.Count == 0 || await repositories.TryOpenAsync(path, token) is not { } repository)
            {
                return [];
            }

            HashSet<string> present = [.. (await repository.ListAsync(Repository.Snapshots, token)).Select(file => file.Name)];
            foreach ((string name, DateTimeOffset since) in deleted)
            {
                if (present.Contains(name) && marks.PurgeTimeOf(since) <= time.GetUtcNow())
                {
                    await pruner.ForgetAsync(repository, name, token);
                    checker.Find(path)?.Forget(name);
                    present.Remove(name);
                }

                await (present.Contains(name) ? Task.CompletedTask : marks.RemoveAsync(path, name, token));
            }

            return (await files.ListAsync(repository, damaged: null, token))
                .Where(backup => deleted.ContainsKey(backup.Name)).Select(backup => backup.Stored);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            pruner.ReportFailure($"pruning the deleted backups of {path}", e);
            return [];
        }
    }

    private void Show(Dictionary<string, (int Count, long Bytes)> left)
    {
        foreach (string[] gone in count.GetAllLabelValues().Where(labels => !left.ContainsKey(labels[0])).ToList())
        {
            count.RemoveLabelled(gone);
            bytes.RemoveLabelled(gone);
        }

        foreach ((string tenant, (int backups, long added)) in left)
        {
            count.WithLabels(tenant).Set(backups);
            bytes.WithLabels(tenant).Set(added);
        }
    }
}
