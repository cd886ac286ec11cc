using Colo.Backup.Hosting;
using Colo.Backup.Restic;
using Colo.Contracts;

namespace Colo.Backup.Uploads;

/// <summary>Stores snapshots. The order is packs, index, snapshot file, so a backup is complete or does not exist. Thread-safe.</summary>
internal sealed class Uploader(
    Repositories repositories, BackupFiles files, AgentConnections agents, BackupOptions options, TimeProvider time, ILogger<Uploader> log)
{
    private static readonly TimeSpan CleanUpTimeout = TimeSpan.FromSeconds(5);

    private readonly SemaphoreSlim running = new(options.MaxUploads);

    /// <param name="latest">Returns the caller's last request, whose sources may have changed.</param>
    public async Task<StoredBackup> RunAsync(Func<UploadBackupRequest> latest, UploadProgress progress, CancellationToken token)
    {
        UploadBackupRequest request = latest();
        RequireSize(request.Snapshot.SizeBytes);

        // A complete backup is reported without waiting for other uploads.
        if (await repositories.TryOpenAsync(request.Repository, token) is { } existing
            && Find(await ListOwnAsync(existing, request, token), request) is { } complete)
        {
            return complete;
        }

        return await repositories.AsOnlyWriterAsync(
            request.Repository,
            async () =>
            {
                await running.WaitAsync(token);
                try
                {
                    await using SnapshotSource source = new(agents, () => latest().Sources, time);
                    await source.OpenAsync(request.Snapshot.SizeBytes, token);
                    RequireSize(source.SizeBytes);
                    return await StoreAsync(request, source, progress, token);
                }
                finally
                {
                    running.Release();
                }
            },
            token);
    }

    private static void RequireSize(long sizeBytes)
    {
        if (sizeBytes > DiskContent.MaxSizeBytes)
        {
            throw new BackupException(
                FailureReason.VolumeTooLarge, $"a backup holds at most {DiskContent.MaxSizeBytes >> 40} TiB, not {sizeBytes} bytes");
        }
    }

    private static StoredBackup? Find(List<BackupFile> backups, UploadBackupRequest request) =>
        backups.Find(backup => backup.Stored.Snapshot.Id == request.Snapshot.Id)?.Stored;

    /// <summary>The repository may be a copy of another namespace's. Such a backup must become neither the result nor its base.</summary>
    private async Task<List<BackupFile>> ListOwnAsync(Repository repository, UploadBackupRequest request, CancellationToken token) =>
        (await files.ListAsync(repository, damaged: null, token))
            .FindAll(backup => backup.Stored.BelongsTo(StoredBackup.OwnerOf(request.Tags)));

    private async Task<StoredBackup> StoreAsync(
        UploadBackupRequest request, SnapshotSource source, UploadProgress progress, CancellationToken token)
    {
        Repository repository = await repositories.OpenOrCreateAsync(request.Repository, token);
        await using RepositoryLock held = await RepositoryLock.TakeAsync(repository, time, token);
        List<BackupFile> backups = await ListOwnAsync(repository, request, token);
        if (Find(backups, request) is { } complete)
        {
            return complete;
        }

        DiskContent content = new(await BlobIndex.LoadAsync(repository, token), source.SizeBytes);
        await ReadPlan.InheritAsync(content, repository, ReadPlan.Closest(backups, request.Snapshot), source, token);
        content.FreeGarbageIfLarge();
        PackWriter packs = new(repository, held, progress, time);
        BlobId tree;
        using CancellationTokenSource attempt = CancellationTokenSource.CreateLinkedTokenSource(token);
        try
        {
            using DiskCopy copy = new(source, content, packs, repository.Key);
            await copy.RunAsync(progress, attempt.Token);
            tree = await packs.CompleteAsync(
                content, DateTimeOffset.FromUnixTimeMilliseconds(request.Snapshot.TimeUnixMilliseconds), attempt.Token);
        }
        catch
        {
            attempt.CancelAfter(CleanUpTimeout);
            await packs.SalvageAsync(CleanUpTimeout);
            throw;
        }

        StoredBackup backup = new()
        {
            Snapshot = new(request.Snapshot) { SizeBytes = content.SizeBytes },
            Tags = request.Tags ?? new(),
            StoredBytes = progress.StoredBytes,
            CompletedUnixMilliseconds = time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        backup = await CommitAsync(repository, held, tree, backup, token);
        log.Uploaded(backup.Snapshot.Id, backup.Reference, progress.DoneBytes, backup.StoredBytes);
        return backup;
    }

    private static async Task<StoredBackup> CommitAsync(
        Repository repository, RepositoryLock held, BlobId tree, StoredBackup backup, CancellationToken token)
    {
        await held.ConfirmAsync(token);
        BackupFile file = await BackupFiles.WriteAsync(repository, tree, backup, token);
        try
        {
            await held.ConfirmAsync(token);
            return file.Stored;
        }
        catch (BackupException e) when (e.Reason == FailureReason.RepositoryLocked)
        {
            // A prune may have run just before the file appeared.
            await repository.DeleteAsync(Repository.Snapshots, file.Name, token);
            throw;
        }
    }
}
