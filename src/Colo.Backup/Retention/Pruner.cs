using System.Security.Cryptography;
using Colo.Backup.Checks;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Restores;
using Colo.Backup.Stores;
using Colo.Contracts;
using Prometheus;

namespace Colo.Backup.Retention;

/// <summary>Forgets backups, and later lets restic free their space.</summary>
/// <remarks>
/// Forgetting deletes the snapshot file, which is all that `restic forget` does. That command needs an exclusive lock, so it would wait
/// for hours behind an upload. An empty file in forgotten/ notes that a prune is due, also for a later process. restic ignores it.
/// </remarks>
internal sealed class Pruner(
    BackupOptions options,
    IObjectStore store,
    Repositories repositories,
    RestoreExports exports,
    CollectorRegistry registry,
    TimeProvider time,
    ILogger<Pruner> log) : BackgroundService
{
    public static readonly TimeSpan FirstSweep = TimeSpan.FromMinutes(1), SweepInterval = TimeSpan.FromHours(1);

    private const string Forgotten = "forgotten";

    private readonly ResticProgram restic = new(options, store);
    private readonly SemaphoreSlim pruning = new(1, 1);
    private readonly Counter failures = Metrics.WithCustomRegistry(registry)
        .CreateCounter("colo_backup_prune_failures_total", "Prunes that failed. The space of forgotten backups stays in use.");

    public async Task ForgetAsync(Repository repository, string name, CancellationToken token)
    {
        await store.WriteAsync($"{repository.Path}/{Forgotten}/{name}", Array.Empty<byte>(), SHA256.HashData([]), token);
        await repository.DeleteAsync(Repository.Snapshots, name, token);
        await exports.CloseIdleAsync($"{repository.Path}/{name}");
        log.Forgot($"{repository.Path}/{name}");
        if (options.PruneInterval == TimeSpan.Zero)
        {
            await PruneIfDueAsync(repository.Path, token);
        }
    }

    public void ReportFailure(string operation, Exception e)
    {
        failures.Inc();
        log.Report(operation, e);
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        for (TimeSpan pause = FirstSweep; ; pause = SweepInterval)
        {
            await Task.Delay(pause, time, stoppingToken);
            if (repositories.Use.OnlyReads)
            {
                continue;
            }

            try
            {
                await foreach (string path in repositories.FindAsync("", "", stoppingToken))
                {
                    await PruneIfDueAsync(path, stoppingToken);
                }
            }
            catch (BackupException e)
            {
                ReportFailure("searching for repositories to prune", e);
            }
        }
    }

    /// <summary>A failure is logged and counted. The next sweep tries again.</summary>
    private async Task PruneIfDueAsync(string path, CancellationToken token)
    {
        try
        {
            List<StoredFile> notes = (await store.ListAsync($"{path}/{Forgotten}", recursive: false, token)).Files;
            if (!notes.Exists(IsDue) || exports.IsReading(path) || await repositories.TryOpenAsync(path, token) is not { } repository)
            {
                return;
            }

            // A note is written before its backup is deleted.
            HashSet<string> kept = [.. (await repository.ListAsync(Repository.Snapshots, token)).Select(file => file.Name)];
            notes.RemoveAll(note => kept.Contains(note.Name) || !BlobId.IsName(note.Name));
            if (notes.Exists(IsDue))
            {
                await repositories.AsOnlyWriterAsync(path, () => PruneAsync(repository, token), token);
                foreach (StoredFile note in notes)
                {
                    await repository.DeleteAsync(Forgotten, note.Name, token);
                }
            }
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            ReportFailure($"pruning {path}", e);
        }
    }

    /// <summary>A note that was written while a clock was ahead must not wait for its date.</summary>
    private bool IsDue(StoredFile note) =>
        options.PruneInterval == TimeSpan.Zero || (time.GetUtcNow() - note.Written).Duration() >= options.PruneInterval;

    private async Task<bool> PruneAsync(Repository repository, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(pruning, token);
        if ((await repository.Notes.ListAsync(repository, token)).Count > 0)
        {
            // restic might keep the damaged one of two copies of a blob.
            await using RepositoryLock held = await RepositoryLock.TakeAsync(repository, time, token);
            await new Repair(repository, held, await BlobIndex.LoadAsync(repository, token)).RunAsync(token);
        }

        await RepositoryLock.RemoveStaleAsync(repository, time, own: null, token);
        await restic.PruneAsync(repository, token);
        log.Pruned(repository.Path);
        return true;
    }
}
