using System.Collections.Concurrent;
using System.Security.Cryptography;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Retention;

/// <summary>Remembers which backups are deleted, as empty files in deleted/. A file's time is that of the deletion. Thread-safe.</summary>
/// <remarks>A tag would change the backup's ID. restic ignores the folder, so it restores such a backup like any other.</remarks>
internal sealed class DeletionMarks(IObjectStore store, BackupOptions options, ILogger<DeletionMarks> log)
{
    private const string Folder = "deleted";

    /// <summary>Every snapshot keeps its backup once a minute, which must cost no request. Each sweep renews this cache.</summary>
    private readonly ConcurrentDictionary<string, Dictionary<string, DateTimeOffset>> lastListed = new(StringComparer.Ordinal);

    public async Task AddAsync(string repository, string name, CancellationToken token)
    {
        await store.WriteAsync($"{repository}/{Folder}/{name}", Array.Empty<byte>(), SHA256.HashData([]), token);
        lastListed.TryRemove(repository, out _);
        log.MarkedDeleted($"{repository}/{name}");
    }

    /// <returns>The time of each deletion, by restic's ID. A mark may outlast its backup.</returns>
    public async Task<IReadOnlyDictionary<string, DateTimeOffset>> ListAsync(string repository, CancellationToken token) =>
        lastListed[repository] = (await store.ListAsync($"{repository}/{Folder}", recursive: false, token)).Files
            .Where(file => BlobId.IsName(file.Name)).ToDictionary(file => file.Name, file => file.Written, StringComparer.Ordinal);

    public async Task RemoveAsync(string repository, string name, CancellationToken token)
    {
        if ((lastListed.GetValueOrDefault(repository) ?? await ListAsync(repository, token)).ContainsKey(name))
        {
            await store.DeleteAsync($"{repository}/{Folder}/{name}", token);
            lastListed.TryRemove(repository, out _);
        }
    }

    /// <returns>Null if deleted backups are never purged.</returns>
    public DateTimeOffset? PurgeTimeOf(DateTimeOffset deleted) => options.PurgeAfter > TimeSpan.Zero ? deleted + options.PurgeAfter : null;

    public StoredBackup Describe(StoredBackup backup, DateTimeOffset deleted) => new(backup)
    {
        DeletedUnixMilliseconds = deleted.ToUnixTimeMilliseconds(),
        PurgeUnixMilliseconds = PurgeTimeOf(deleted)?.ToUnixTimeMilliseconds() ?? 0,
    };
}
