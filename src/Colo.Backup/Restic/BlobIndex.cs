using System.Runtime.InteropServices;
using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>
/// The blobs of a repository, in about 60 bytes each. Data blobs are numbered, so that a disk's content is a list of integers. Thread-safe.
/// </summary>
internal sealed class BlobIndex
{
    public const int Missing = -1;

    /// <summary>The entries grow in chunks, because doubling one array would triple the memory for a moment.</summary>
    private const int ChunkEntries = 1 << 12;

    private readonly Lock gate = new();
    private readonly List<Entry[]> chunks = [];
    private readonly List<BlobId> packs = [];
    private readonly Dictionary<BlobId, (BlobId Pack, PackedBlob Blob)> trees = [];

    /// <summary>A hash table with linear probing, at most half full. Each slot holds a blob's number plus one.</summary>
    private int[] slots = new int[2 * ChunkEntries];
    private int count;

    private BlobIndex(HashSet<string> files) => Files = files;

    /// <summary>The index files that were read.</summary>
    public HashSet<string> Files { get; }

    /// <summary>Leaves out damaged index files, and packs that are missing or cut off. So an upload stores their blobs again.</summary>
    public static async Task<BlobIndex> LoadAsync(Repository repository, CancellationToken token)
    {
        // A pack is written before its index file, so this order misses none.
        List<StoredFile> files = await repository.ListAsync(Repository.Indexes, token);
        Dictionary<BlobId, long> lengths = [];
        (await repository.ListAsync(Repository.Packs, token)).ForEach(pack => lengths[BlobId.Parse(pack.Name)] = pack.LengthBytes);
        BlobIndex index = new([.. files.Select(file => file.Name)]);
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = Repository.ParallelReads, CancellationToken = token };
        await Parallel.ForEachAsync(files, parallel, async (file, reading) =>
        {
            try
            {
                foreach (Pack pack in await repository.TryReadDocumentAsync(Repository.Indexes, file, IndexFile.Read, reading) ?? [])
                {
                    long length = lengths.GetValueOrDefault(pack.Id);
                    if (pack.Blobs.TrueForAll(blob => (long)blob.Offset + blob.StoredBytes < length))
                    {
                        index.Add(pack);
                    }
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                // A restore reports the blobs that it then lacks.
            }
        });
        return index;
    }

    /// <summary>True if a prune or an upload has changed the index files since they were read.</summary>
    public async Task<bool> IsOutdatedAsync(Repository repository, CancellationToken token) =>
        !Files.SetEquals((await repository.ListAsync(Repository.Indexes, token)).Select(file => file.Name));

    /// <returns>The number of the data blob, or <see cref="Missing"/>.</returns>
    public int Find(BlobId id)
    {
        lock (gate)
        {
            return SlotOf(id) - 1;
        }
    }

    /// <summary>Numbers a new data blob that is being uploaded. It has no location.</summary>
    public int Reserve(BlobId id)
    {
        lock (gate)
        {
            return Add(new Entry(id, Missing, 0, 0, 0));
        }
    }

    public BlobId IdOf(int number)
    {
        lock (gate)
        {
            return At(number).Id;
        }
    }

    public (BlobId Pack, PackedBlob Blob) Locate(int number)
    {
        lock (gate)
        {
            Entry entry = At(number);
            return (packs[entry.Pack], new(entry.Id, IsTree: false, entry.Offset, entry.StoredBytes, entry.PlainBytes));
        }
    }

    public (BlobId Pack, PackedBlob Blob)? FindTree(BlobId id)
    {
        lock (gate)
        {
            return trees.TryGetValue(id, out (BlobId, PackedBlob) found) ? found : null;
        }
    }

    private void Add(Pack pack)
    {
        lock (gate)
        {
            packs.Add(pack.Id);
            foreach (PackedBlob blob in pack.Blobs)
            {
                if (blob.IsTree)
                {
                    trees[blob.Id] = (pack.Id, blob);
                }
                else if (SlotOf(blob.Id) == 0)
                {
                    Add(new Entry(blob.Id, packs.Count - 1, blob.Offset, blob.StoredBytes, blob.PlainBytes));
                }
            }
        }
    }

    private int Add(Entry entry)
    {
        if (count % ChunkEntries == 0)
        {
            chunks.Add(new Entry[ChunkEntries]);
        }

        if (2 * count == slots.Length)
        {
            slots = new int[2 * slots.Length];
            for (int number = 0; number < count; number++)
            {
                SlotOf(At(number).Id) = number + 1;
            }
        }

        At(count) = entry;
        SlotOf(entry.Id) = count + 1;
        return count++;
    }

    private ref Entry At(int number) => ref chunks[number / ChunkEntries][number % ChunkEntries];

    /// <summary>The blob's slot, or the empty one that it would get.</summary>
    private ref int SlotOf(BlobId id)
    {
        int at = id.GetHashCode() & (slots.Length - 1);
        while (slots[at] != 0 && At(slots[at] - 1).Id != id)
        {
            at = (at + 1) & (slots.Length - 1);
        }

        return ref slots[at];
    }

    [StructLayout(LayoutKind.Auto)]
    private readonly record struct Entry(BlobId Id, int Pack, uint Offset, int StoredBytes, uint PlainBytes);
}
