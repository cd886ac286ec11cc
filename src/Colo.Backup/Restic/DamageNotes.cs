using System.Collections.Concurrent;
using System.Security.Cryptography;
using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Remembers the packs in which a read has found damage, as empty files in damaged/. restic ignores them. Thread-safe.</summary>
internal sealed class DamageNotes(IObjectStore store, TargetUse use)
{
    private const string Folder = "damaged";

    /// <summary>The notes that the target has not accepted, for example because the keys may only read.</summary>
    private readonly ConcurrentDictionary<(string Repository, BlobId Pack), bool> unsaved = new();

    /// <summary>Raised with the path of the repository.</summary>
    public event Action<string>? Added;

    public async Task<HashSet<BlobId>> ListAsync(Repository repository, CancellationToken token) =>
    [
        .. unsaved.Keys.Where(note => note.Repository == repository.Path).Select(note => note.Pack),
        .. (await repository.ListAsync(Folder, token)).Select(file => BlobId.Parse(file.Name)),
    ];

    /// <summary>Does not fail, so that the caller can report the damage itself.</summary>
    public async Task AddAsync(Repository repository, BlobId pack, CancellationToken token)
    {
        if (unsaved.TryAdd((repository.Path, pack), true))
        {
            Added?.Invoke(repository.Path);
            await (use.OnlyReads ? Task.CompletedTask : SaveAsync(repository, pack, token))
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    public async Task SaveAsync(Repository repository, BlobId pack, CancellationToken token)
    {
        await store.WriteAsync($"{repository.Path}/{Folder}/{pack}", Array.Empty<byte>(), SHA256.HashData([]), token);
        unsaved.TryRemove((repository.Path, pack), out _);
    }

    public Task RemoveAsync(Repository repository, BlobId pack, CancellationToken token)
    {
        unsaved.TryRemove((repository.Path, pack), out _);
        return repository.DeleteAsync(Folder, pack.ToString(), token);
    }
}
