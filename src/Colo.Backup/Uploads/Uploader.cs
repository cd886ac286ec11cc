using Colo.Backup.Checks;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Retention;
using Colo.Backup.Sources;
using Colo.Backup.Stores;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Uploads;

/// <summary>Stores snapshots. The order is packs, index, snapshot file, so a backup is finished or does not exist. Thread-safe.</summary>
internal sealed class Uploader(
    Repositories repositories,
    BackupFiles files,
    AgentConnections agents,
    Pruner pruner,
    BackupOptions options,
    TimeProvider time,
    ILogger<Uploader> log)
{
    private static readonly TimeSpan CleanUpTimeout = TimeSpan.FromSeconds(5);

    private readonly SemaphoreSlim running = new(options.MaxUploads);

    /// <summary>Limits the memory, because all backups of a damaged repository are uploaded again at once.</summary>
    private readonly SemaphoreSlim confirming = new(1, 1);

    /// <param name="latest">Returns the caller's last request, whose sources may have changed.</param>
    public async Task<StoredBackup> RunAsync(
        Func<UploadBackupRequest> latest, PackScan scan, UploadProgress progress, CancellationToken token)
    {
        UploadBackupRequest request = latest();
        RequireSize(request.Snapshot.SizeBytes);

        // A complete backup is reported without waiting for other uploads.
        if (await repositories.TryOpenAsync(request.Repository, token) is { } existing
            && Find((await ListOwnAsync(existing, request, token)).Backups, request) is [var complete, ..] all
            && Array.TrueForAll(all, each => each.Stored.Unreadable is null)
            && await IsWholeAsync(existing, complete, token))
        {
            return complete.Stored;
        }

        (Repository written, (StoredBackup stored, BackupFile[] former)) = await repositories.AsOnlyWriterAsync(
            request.Repository,
            async () =>
            {
                using SemaphoreHold hold = await SemaphoreHold.TakeAsync(running, token);
                await using SnapshotSource source = new(agents, Sources, time);
                await source.OpenAsync(request.Snapshot.SizeBytes, token);
                RequireSize(source.SizeBytes);
                Repository repository = await repositories.OpenOrCreateAsync(request.Repository, token);
                await (request.Full ? scan.RunAsync(repository, _ => true, progress, token) : Task.CompletedTask);
                return (repository, await StoreAsync(repository, request, source, progress, token));
            },
            token);

        // This may prune, so it follows the release of the upload's lock.
        foreach (BackupFile replaced in former.Where(each => each.Stored.Unreadable?.LostBytes > (stored.Unreadable?.LostBytes ?? 0)))
        {
            await TryMaintainAsync(written, pruner.ForgetAsync(written, replaced.Name, token));
        }

        return stored;

        // A caller that knows no source may not know the definition of the VM either.
        IReadOnlyList<SnapshotLocation> Sources()
        {
            UploadBackupRequest now = latest();
            request = now.Sources.Count > 0 ? now : request;
            return now.Sources;
        }
    }

    private static void RequireSize(long sizeBytes)
    {
        if (sizeBytes > DiskContent.MaxSizeBytes)
        {
            throw new BackupException(
                FailureReason.VolumeTooLarge, $"a backup holds at most {DiskContent.MaxSizeBytes >> 40} TiB, not {sizeBytes} bytes");
        }
    }

    /// <summary>The backups of the snapshot, the one with the fewest gaps first.</summary>
    private static BackupFile[] Find(List<BackupFile> backups, UploadBackupRequest request) =>
        [.. backups.Where(each => each.Stored.Snapshot.Id == request.Snapshot.Id).OrderBy(each => each.Stored.Unreadable?.LostBytes ?? 0)];

    /// <summary>The repository may be a copy of another namespace's. Such a backup must become neither the result nor its base.</summary>
    private async Task<(List<BackupFile> Backups, StoredFile[] Damaged)> ListOwnAsync(
        Repository repository, UploadBackupRequest request, CancellationToken token)
    {
        (List<BackupFile> backups, StoredFile[] damaged) = await files.ListRecentAsync(repository, request.Snapshot, token);
        return (backups.FindAll(backup => backup.Stored.BelongsTo(StoredBackup.OwnerOf(request.Tags))), damaged);
    }

    private async Task<bool> IsWholeAsync(Repository repository, BackupFile backup, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(confirming, token);
        try
        {
            return (await DiskContent.LoadAsync(repository, await BlobIndex.LoadAsync(repository, token), backup, token)).IsComplete;
        }
        catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
        {
            return false;
        }
    }

    /// <returns>Also the backups that the snapshot had before.</returns>
    private async Task<(StoredBackup Backup, BackupFile[] Former)> StoreAsync(
        Repository repository, UploadBackupRequest request, SnapshotSource source, UploadProgress progress, CancellationToken token)
    {
        await using RepositoryLock held = await RepositoryLock.TakeAsync(repository, time, token);
        (List<BackupFile> backups, StoredFile[] damaged) = await ListOwnAsync(repository, request, token);
        await TryMaintainAsync(repository, files.SetDamagedAsideAsync(repository, damaged, token));
        BlobIndex index = await PrepareAsync(repository, held, token);

        // The same snapshot in the same layout gives the same tree, so storing the lost blobs makes an incomplete backup whole.
        BackupFile[] former = Find(backups, request);
        BackupFile? incomplete = former.FirstOrDefault();
        DiskContent content;
        if (incomplete is not null && index.FindTree(incomplete.Tree) is not null)
        {
            content = await DiskContent.LoadAsync(repository, index, incomplete, token);
            Gaps.Forget(content, incomplete.Stored);
        }
        else
        {
            backups.RemoveAll(other => other == incomplete);
            List<Parent> parents = ReadPlan.Closest(backups, await FindBaseAsync(repository, request, token), request.Snapshot);
            BlobLayout? required =
                incomplete is null ? null : await BackupFiles.ReadLayoutAsync(repository, incomplete, source.SizeBytes, token);

            // Without a list of changes, the closest backup's layout finds the most stored blobs.
            BackupFile? closest = parents.FirstOrDefault()?.Backup;
            content = await new ReadPlan(repository, index, source).TryInheritAsync(request.Full ? [] : parents, required, token)
                ?? new(index, required ?? await BackupFiles.ReadLayoutAsync(repository, closest, source.SizeBytes, token));
            content.VmDefinition = incomplete is { HasDefinitionTag: true } ? "" : request.VmDefinition;
        }

        content.FreeGarbageIfLarge();
        PackWriter packs = new(repository, held, progress, time);
        List<BlockRange> unreadable;
        using CancellationTokenSource attempt = CancellationTokenSource.CreateLinkedTokenSource(token);
        try
        {
            using DiskCopy copy = new(source, content, packs, repository.Key);
            await copy.RunAsync(progress, attempt.Token);
            unreadable = source.Unreadable;
            content.HasGaps = unreadable.Count > 0;
            long taken = (incomplete?.Stored.Snapshot ?? request.Snapshot).TimeUnixMilliseconds;
            await packs.CompleteAsync(content, DateTimeOffset.FromUnixTimeMilliseconds(taken), attempt.Token);
        }
        catch
        {
            attempt.CancelAfter(CleanUpTimeout);
            await packs.SalvageAsync(CleanUpTimeout);
            throw;
        }

        if (content.DependsOn(await repository.Notes.ListAsync(repository, token)))
        {
            throw new BackupException(
                FailureReason.DamagedRepository, "a pack was found damaged during the upload. The next attempt replaces it");
        }

        BackupDamage? gaps = Gaps.Describe(unreadable);
        if (incomplete is not null && !Gaps.AreFewer(gaps, incomplete.Stored))
        {
            return content.Tree == incomplete.Tree ? (incomplete.Stored, former) : throw new BackupException(
                FailureReason.DamagedRepository,
                gaps is null
                    ? "the snapshot on the node differs from its backup, so it cannot repair it"
                    : $"the snapshot cannot repair its backup, because no copy can read {Gaps.Name(unreadable)}");
        }

        StoredBackup backup = new()
        {
            Snapshot = new(request.Snapshot) { SizeBytes = content.SizeBytes },
            Tags = request.Tags ?? new(),
            StoredBytes = progress.StoredBytes,
            CompletedUnixMilliseconds = time.GetUtcNow().ToUnixTimeMilliseconds(),
            Unreadable = gaps,
        };
        backup = await CommitAsync(repository, held, content, backup, token);
        index.Remember(content);
        repositories.Indexes.Return(repository, index);
        log.Uploaded(backup.Snapshot.Id, backup.Reference, progress.DoneBytes, backup.StoredBytes);
        if (gaps is not null)
        {
            log.StoredWithGaps(backup.Reference, gaps.LostBytes);
        }

        return (backup, former);
    }

    /// <summary>A forgotten backup will do. The upload inherits only blobs that the index lists while it holds its lock.</summary>
    private async Task<Parent?> FindBaseAsync(Repository repository, UploadBackupRequest request, CancellationToken token)
    {
        try
        {
            return BackupReference.TryParse(request.Base?.Reference ?? "") is { } reference && reference.Repository == repository.Path
                && await files.TryRecallAsync(repository, reference.Name, token) is { } backup
                && backup.Stored.BelongsTo(StoredBackup.OwnerOf(request.Tags))
                    ? new(backup, request.Base!.SnapshotId)
                    : null;
        }
        catch (BackupException e) when (e.IsBadFile)
        {
            return null;
        }
    }

    /// <summary>Repairs the known damage, so that the upload neither reuses it nor leaves a prune the choice between two copies.</summary>
    private async Task<BlobIndex> PrepareAsync(Repository repository, RepositoryLock held, CancellationToken token)
    {
        await TryMaintainAsync(repository, repositories.RenewSparesAsync(repository, token));
        BlobIndex index = await repositories.Indexes.TakeAsync(repository, token);
        if (new Repair(repository, held, index) is not { IsNeeded: true } repair)
        {
            await TryMaintainAsync(repository, IndexRewrite.MergeSmallAsync(repository, held, index.Inventory, token));
            return index;
        }

        if (await TryMaintainAsync(repository, repair.RunAsync(token)))
        {
            log.Repaired(repository.Path);
            return index;
        }

        // The repair may have added blobs that no index file lists.
        return await BlobIndex.LoadAsync(repository, token);
    }

    /// <summary>A backup must not depend on a step that is impossible, for example because the keys may delete only locks.</summary>
    private async Task<bool> TryMaintainAsync(Repository repository, Task step)
    {
        try
        {
            await step;
            return true;
        }
        catch (BackupException e) when (e.Reason is FailureReason.AccessDenied or FailureReason.MixedRepository)
        {
            log.Report($"maintenance of {repository.Path}", e);
            return false;
        }
    }

    private static async Task<StoredBackup> CommitAsync(
        Repository repository, RepositoryLock held, DiskContent content, StoredBackup backup, CancellationToken token)
    {
        await held.ConfirmAsync(token);
        BackupFile file = await BackupFiles.WriteAsync(repository, content, backup, token);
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
