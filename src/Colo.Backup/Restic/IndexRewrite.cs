using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Replaces index files. The new ones are stored first, so each intact blob is listed at every moment.</summary>
internal static class IndexRewrite
{
    /// <summary>Each backup adds a file, and the first one after a restart reads all of them.</summary>
    private const int MaxSmallFiles = 4, SmallBytes = 1 << 20;

    /// <summary>A full file is not small.</summary>
    private const int FullBlobs = 40_000;

    public static async Task MergeSmallAsync(Repository repository, RepositoryLock held, Inventory inventory, CancellationToken token)
    {
        // A file waits until the smaller ones have its size, so that a merge does not copy the entries of all former backups again.
        List<StoredFile> small = [.. inventory.Files.Where(file => file.LengthBytes < SmallBytes).OrderBy(file => file.LengthBytes)];
        while (small.Count > 0 && 2 * small[^1].LengthBytes > small.Sum(file => file.LengthBytes))
        {
            small.RemoveAt(small.Count - 1);
        }

        // restic fails if an index file vanishes while it starts.
        if (held.WasAlone && !inventory.IsMixed && small.Count > MaxSmallFiles)
        {
            // If the keys may not delete, each merge would only add another copy of the index.
            await repository.RequireDeletionAsync(token);
            await ReplaceAsync(repository, held, small, added: [], dropped: [], token);
        }
    }

    public static async Task ReplaceAsync(
        Repository repository,
        RepositoryLock held,
        IReadOnlyCollection<StoredFile> files,
        IEnumerable<Pack> added,
        IEnumerable<BlobId> dropped,
        CancellationToken token)
    {
        HashSet<BlobId> handled = [.. dropped];
        List<Pack> pending = [];
        List<StoredFile> copied = [];
        int blobs = 0;
        await AddAsync(added);
        foreach (StoredFile file in files)
        {
            if (await repository.TryReadDocumentAsync(Repository.Indexes, file, IndexFile.Read, token) is { } packs)
            {
                await AddAsync(packs);
                copied.Add(file);
            }
        }

        await (pending.Count > 0 ? WriteAsync() : Task.CompletedTask);
        await Parallel.ForEachAsync(
            copied, Repository.InParallel(token), (file, deleting) => new(repository.DeleteAsync(Repository.Indexes, file.Name, deleting)));

        async Task AddAsync(IEnumerable<Pack> packs)
        {
            foreach (Pack pack in packs.Where(pack => handled.Add(pack.Id)))
            {
                pending.Add(pack);
                blobs += pack.Blobs.Count;
                await (blobs >= FullBlobs ? WriteAsync() : Task.CompletedTask);
            }
        }

        async Task WriteAsync()
        {
            await held.ConfirmAsync(token);
            await repository.WriteAsync(Repository.Indexes, repository.SealDocument(IndexFile.Write(pending)), token);
            (pending, blobs) = ([], 0);
        }
    }
}
