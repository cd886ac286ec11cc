using Colo.Backup.Restic;
using Colo.Backup.Retention;
using Colo.Contracts;

namespace Colo.Backup.Service;

/// <summary>Lists the backups of the target in pages. A page token is REPOSITORY:POSITION, and the page begins after it.</summary>
/// <param name="asker">Only the backups of this namespace are listed, unless it is empty.</param>
internal sealed class Catalog(Repositories repositories, BackupFiles files, DeletionMarks marks, string asker)
{
    /// <summary>Each repository may need a key derivation of half a second.</summary>
    private const int MaxRepositories = 16;

    /// <summary>A page stays below gRPC's limit of 4 MiB.</summary>
    private const int MaxBackups = 1000, MaxGaps = 32;

    public async Task<ListBackupsReply> ListAsync(string prefix, string pageToken, CancellationToken token)
    {
        (string first, string after) = pageToken.Split(':') is [string repository, string position] ? (repository, position) : ("", "");
        List<string> paths = await repositories.FindAsync(prefix, first, token).Take(MaxRepositories + 1).ToListAsync(token);
        ListBackupsReply page = new() { NextPageToken = paths.Count > MaxRepositories ? paths[^1] + ":" : "" };
        foreach ((string path, List<BackupFile> backups, Exception? failure) in
            await Task.WhenAll(paths.Take(MaxRepositories).Select(path => ReadAsync(path, token))))
        {
            if (failure is not null)
            {
                page.Skipped[path] = BackupException.Describe(failure);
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

    private async Task<(string Path, List<BackupFile> Backups, Exception? Failure)> ReadAsync(string path, CancellationToken token)
    {
        try
        {
            BackupException? damage = null;
            Repository? repository = await repositories.TryOpenAsync(path, token);
            List<BackupFile> backups = repository is null ? [] : await files.ListAsync(repository, e => damage = e, token);
            int foreign = backups.RemoveAll(backup => !backup.Stored.BelongsTo(asker));
            IReadOnlyDictionary<string, DateTimeOffset> deleted = await marks.ListAsync(path, token);
            backups = backups.ConvertAll(backup => deleted.TryGetValue(backup.Name, out DateTimeOffset since)
                ? backup with { Stored = marks.Describe(backup.Stored, since) }
                : backup);
            return (path, backups, foreign > 0 ? BackupException.OtherNamespace($"a backup in {path}", asker) : damage);
        }
        catch (Exception e) when (e is not (BackupException { Reason: FailureReason.StoreUnavailable } or OperationCanceledException))
        {
            return (path, [], e);
        }
    }
}
