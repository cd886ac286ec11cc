using Colo.Backup.Restic;
using Colo.Backup.Retention;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Service;

/// <summary>Lists the backups of the target in pages. A page token is REPOSITORY:POSITION, and the page begins after it.</summary>
internal sealed class Catalog(
    Repositories repositories, BackupFiles files, DeletionMarks marks, PromotionNotes promotions, ListBackupsRequest request)
{
    /// <summary>Each repository may need a key derivation of half a second.</summary>
    private const int MaxRepositories = 16;

    /// <summary>A page stays below gRPC's limit of 4 MiB.</summary>
    private const int MaxBackups = 1000, MaxGaps = 32;

    /// <summary>The uploads of one disk of a VM may be this far ahead of those of another.</summary>
    private const int FollowedBackups = 32;

    public async Task<ListBackupsReply> ListAsync(string prefix, string pageToken, CancellationToken token)
    {
        (string first, string after) = pageToken.Split(':') is [string repository, string position] ? (repository, position) : ("", "");
        List<string> paths = await repositories.FindAsync(prefix, first, token).Take(MaxRepositories + 1).ToListAsync(token);
        ListBackupsReply page = new() { NextPageToken = paths.Count > MaxRepositories ? paths[^1] + ":" : "" };
        foreach ((string path, List<BackupFile> backups, Promotion[] noted, Exception? failure) in
            await Task.WhenAll(paths.Take(MaxRepositories).Select(path => ReadAsync(path, token))))
        {
            if (failure is not null)
            {
                page.Skipped[path] = BackupException.Describe(failure);
            }

            if (noted.Length > 0)
            {
                page.Promotions[path] = string.Join(',', noted.AsEnumerable());
            }

            foreach (BackupFile backup in backups.Where(b => path != first || string.CompareOrdinal(BackupFiles.OrderOf(b), after) > 0))
            {
                page.Backups.Add(Shortened(backup.Stored));
                if (page.Backups.Count == MaxBackups)
                {
                    page.NextPageToken = $"{path}:{BackupFiles.OrderOf(backup)}";
                    return page;
                }
            }
        }

        return page;
    }

    private static StoredBackup Shortened(StoredBackup backup) => backup.Unreadable is not { } gaps ? backup : new(backup)
    {
        Unreadable = new() { Cause = gaps.Cause, LostBytes = gaps.LostBytes, Ranges = { gaps.Ranges.Take(MaxGaps) } },
    };

    private async Task<Content> ReadAsync(string path, CancellationToken token)
    {
        try
        {
            if (await repositories.TryOpenAsync(path, token) is not { } repository)
            {
                return new(path, [], [], Failure: null);
            }

            BackupException? damage = null;
            IReadOnlyDictionary<string, DateTimeOffset> deleted = await marks.ListAsync(path, token);
            IEnumerable<StoredFile> all = await repository.ListAsync(Repository.Snapshots, token);
            List<BackupFile> backups = await files.ReadAsync(
                repository,
                request.Follows
                    ? all.Where(f => !deleted.ContainsKey(f.Name)).OrderByDescending(f => f.Written).Take(FollowedBackups) : all,
                (_, e) => damage = e,
                token);
            int foreign = backups.RemoveAll(backup => !backup.Stored.BelongsTo(request.Namespace));
            backups = backups.ConvertAll(backup => deleted.TryGetValue(backup.Name, out DateTimeOffset since)
                ? backup with { Stored = marks.Describe(backup.Stored, since) }
                : backup);
            return new(
                path,
                backups,
                request.Follows ? await promotions.ListAsync(path, token) : [],
                foreign > 0 ? BackupException.OtherNamespace($"a backup in {path}", request.Namespace) : damage);
        }
        catch (Exception e) when (e is not (BackupException { Reason: FailureReason.StoreUnavailable } or OperationCanceledException))
        {
            return new(path, [], [], e);
        }
    }

    private sealed record Content(string Path, List<BackupFile> Backups, Promotion[] Promotions, Exception? Failure);
}
