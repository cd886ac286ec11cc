using System.Collections.Concurrent;

namespace Colo.Backup.Restic;

/// <summary>Reads packs back, and notes the damaged ones. A repeated run skips those that it has read, because reads cost money.</summary>
internal sealed class PackScan
{
    private readonly ConcurrentDictionary<BlobId, bool> read = new();

    /// <remarks>It needs no lock. A note for a pack that a prune has just deleted does no harm.</remarks>
    public async Task RunAsync(Repository repository, Predicate<BlobId> isWanted, UploadProgress progress, CancellationToken token)
    {
        List<Pack> packs = [];
        await Inventory.ReadAsync(repository, pack => packs.AddRange(isWanted(pack.Id) && !read.ContainsKey(pack.Id) ? [pack] : []), token);
        progress.Begin(packs.Sum(pack => pack.LengthBytes));
        await Parallel.ForEachAsync(packs, Repository.InParallel(token), async (pack, reading) =>
        {
            if (!(await PackContent.ReadAsync(repository, pack, pack.LengthBytes, reading)).IsWhole)
            {
                await repository.Notes.AddAsync(repository, pack.Id, reading);
            }

            read[pack.Id] = true;
            progress.AddDone((int)pack.LengthBytes);
        });
    }
}
