using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Compares the index files of a repository with its packs and its notes of damage. It reads no pack.</summary>
internal sealed class Inventory
{
    private readonly Lock gate = new();
    private readonly HashSet<BlobId> listed = [];
    private readonly Dictionary<StoredFile, BlobId[]> packsByFile = [];

    private Inventory(List<StoredFile> files) => Files = files;

    /// <summary>All index files.</summary>
    public List<StoredFile> Files { get; }

    public HashSet<StoredFile> DamagedFiles { get; } = [];

    public HashSet<StoredFile> FilesWithSuspects { get; } = [];

    /// <summary>The packs in the index that are missing, have another length, or have a note.</summary>
    public Dictionary<BlobId, Pack> Suspects { get; } = [];

    /// <summary>The length of each pack that exists.</summary>
    public Dictionary<BlobId, long> Lengths { get; } = [];

    public HashSet<BlobId> Noted { get; private set; } = [];

    /// <summary>The packs of a lost index file, those of a running or killed upload, and damaged ones that await a prune.</summary>
    public IEnumerable<BlobId> Unlisted => Lengths.Keys.Where(pack => !listed.Contains(pack));

    /// <summary>An index file has another key. Its packs look unlisted and damaged.</summary>
    public bool IsMixed { get; private set; }

    public bool HasDamage => DamagedFiles.Count > 0 || Suspects.Count > 0;

    /// <param name="sound">Receives each pack that is no suspect once, and one at a time.</param>
    public static async Task<Inventory> ReadAsync(Repository repository, Action<Pack> sound, CancellationToken token)
    {
        Inventory inventory = await ListAsync(repository, token);
        await inventory.ReadFilesAsync(repository, inventory.Files, sound, token);
        return inventory;
    }

    /// <summary>Reads only the index files that this inventory lacks. It must have no damage.</summary>
    /// <param name="sound">Receives each new pack.</param>
    /// <returns>Null if there is damage now, or a pack is no longer listed.</returns>
    public async Task<Inventory?> TryReadNewsAsync(Repository repository, Action<Pack> sound, CancellationToken token)
    {
        Inventory next = await ListAsync(repository, token);
        if (listed.Any(pack => next.Noted.Contains(pack) || next.Lengths.GetValueOrDefault(pack) != Lengths[pack]))
        {
            return null;
        }

        foreach (StoredFile file in next.Files.Where(packsByFile.ContainsKey))
        {
            next.listed.UnionWith(next.packsByFile[file] = packsByFile[file]);
        }

        await next.ReadFilesAsync(repository, next.Files.FindAll(file => !packsByFile.ContainsKey(file)), IfNew, token);
        return next is { HasDamage: false, IsMixed: false } && listed.IsSubsetOf(next.listed) ? next : null;

        // A merged file repeats the packs of former ones.
        void IfNew(Pack pack)
        {
            if (!listed.Contains(pack.Id))
            {
                sound(pack);
            }
        }
    }

    /// <summary>True if a prune, a repair or an upload has changed the index files since they were read.</summary>
    public async Task<bool> IsOutdatedAsync(Repository repository, CancellationToken token) =>
        !Files.Select(file => file.Name).ToHashSet(StringComparer.Ordinal)
            .SetEquals((await repository.ListAsync(Repository.Indexes, token)).Select(file => file.Name));

    public IEnumerable<string> DescribeDamage() => DamagedFiles.Select(file => $"the index file {file.Name} is damaged")
        .Concat(Suspects.Keys.Select(pack => $"pack {pack} is {(Lengths.ContainsKey(pack) ? "damaged" : "missing")}"))
        .Order(StringComparer.Ordinal);

    private static async Task<Inventory> ListAsync(Repository repository, CancellationToken token)
    {
        // A pack is written before its index file, so this order misses none.
        Inventory inventory = new(await repository.ListAsync(Repository.Indexes, token));
        List<StoredFile> packs = await repository.ListAsync(Repository.Packs, token);
        inventory.Lengths.EnsureCapacity(packs.Count);
        inventory.listed.EnsureCapacity(packs.Count);
        packs.ForEach(pack => inventory.Lengths[BlobId.Parse(pack.Name)] = pack.LengthBytes);
        inventory.Noted = await repository.Notes.ListAsync(repository, token);
        return inventory;
    }

    private Task ReadFilesAsync(Repository repository, List<StoredFile> files, Action<Pack> sound, CancellationToken token) =>
        Parallel.ForEachAsync(files, Repository.InParallel(token), async (file, reading) =>
        {
            try
            {
                if (await repository.TryReadDocumentAsync(Repository.Indexes, file, IndexFile.Read, reading) is { } packs)
                {
                    Add(file, packs, sound);
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                lock (gate)
                {
                    DamagedFiles.Add(file);
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.MixedRepository)
            {
                IsMixed = true;
            }
        });

    private void Add(StoredFile file, List<Pack> packs, Action<Pack> sound)
    {
        lock (gate)
        {
            packsByFile[file] = [.. packs.Select(pack => pack.Id)];
            foreach (Pack pack in packs)
            {
                bool isNew = listed.Add(pack.Id);
                if (Noted.Contains(pack.Id) || Lengths.GetValueOrDefault(pack.Id) != pack.LengthBytes)
                {
                    Suspects[pack.Id] = pack;
                    FilesWithSuspects.Add(file);
                }
                else if (isNew)
                {
                    sound(pack);
                }
            }
        }
    }
}
