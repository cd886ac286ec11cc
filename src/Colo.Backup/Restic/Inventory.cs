using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Compares the index files of a repository with its packs and its notes of damage. It reads no pack.</summary>
internal sealed class Inventory
{
    private readonly Lock gate = new();
    private readonly HashSet<BlobId> listed = [];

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
        // A pack is written before its index file, so this order misses none.
        Inventory inventory = new(await repository.ListAsync(Repository.Indexes, token));
        (await repository.ListAsync(Repository.Packs, token))
            .ForEach(pack => inventory.Lengths[BlobId.Parse(pack.Name)] = pack.LengthBytes);
        inventory.Noted = await repository.Notes.ListAsync(repository, token);
        await Parallel.ForEachAsync(inventory.Files, Repository.InParallel(token), async (file, reading) =>
        {
            try
            {
                inventory.Add(file, await repository.TryReadDocumentAsync(Repository.Indexes, file, IndexFile.Read, reading) ?? [], sound);
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                lock (inventory.gate)
                {
                    inventory.DamagedFiles.Add(file);
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.MixedRepository)
            {
                inventory.IsMixed = true;
            }
        });
        return inventory;
    }

    /// <summary>True if a prune, a repair or an upload has changed the index files since they were read.</summary>
    public async Task<bool> IsOutdatedAsync(Repository repository, CancellationToken token) =>
        !Files.Select(file => file.Name).ToHashSet(StringComparer.Ordinal)
            .SetEquals((await repository.ListAsync(Repository.Indexes, token)).Select(file => file.Name));

    public IEnumerable<string> DescribeDamage() => DamagedFiles.Select(file => $"the index file {file.Name} is damaged")
        .Concat(Suspects.Keys.Select(pack => $"pack {pack} is {(Lengths.ContainsKey(pack) ? "damaged" : "missing")}"))
        .Order(StringComparer.Ordinal);

    private void Add(StoredFile file, List<Pack> packs, Action<Pack> sound)
    {
        lock (gate)
        {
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
