using System.Runtime.InteropServices;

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
    private int count, reserved;
    private bool isRecovered, isAmended;

    /// <summary>The next upload starts from the last one, and a standby compares the last two.</summary>
    private volatile DiskContent[] recent = [];

    public Inventory Inventory { get; private set; } = null!;

    /// <summary>It holds only what intact index files list, and the blobs of uploads.</summary>
    public bool IsRefreshable => !isRecovered && !isAmended && Inventory is { HasDamage: false, IsMixed: false };

    /// <summary>Its memory, as a number of blobs. A pack takes as much as 4 blobs, and so do 64 positions of a disk.</summary>
    public long Weight => count + (4L * packs.Count) + recent.Sum(content => content.Blobs.Length / 16);

    /// <summary>Leaves out damaged index files and suspect packs. So an upload stores their blobs again.</summary>
    public static async Task<BlobIndex> LoadAsync(Repository repository, CancellationToken token)
    {
        BlobIndex index = new();
        index.Inventory = await Inventory.ReadAsync(repository, index.AddListed, token);
        return index;
    }

    /// <summary>Reads the new index files. The numbers of the blobs stay.</summary>
    /// <returns>False if a prune or damage has taken blobs away, or a reserved blob was not stored. The index is then outdated.</returns>
    public async Task<bool> TryRefreshAsync(Repository repository, CancellationToken token)
    {
        Inventory? next = IsRefreshable ? await Inventory.TryReadNewsAsync(repository, AddListed, token) : null;
        if (next is null || reserved > 0)
        {
            return false;
        }

        Inventory = next;
        return true;
    }

    /// <summary>Keeps a complete content, which must not change any more.</summary>
    public void Remember(DiskContent content) =>
        recent = content.IsComplete ? [content, .. recent.Where(other => other.Tree != content.Tree).Take(1)] : recent;

    public DiskContent? Recall(BlobId tree) => Array.Find(recent, content => content.Tree == tree);

    /// <summary>Adds each blob that a repair would save, without changing the repository. An upload must not use the result.</summary>
    /// <returns>False if that was done before.</returns>
    public async Task<bool> TryRecoverAsync(Repository repository, CancellationToken token)
    {
        if (Interlocked.Exchange(ref isRecovered, true))
        {
            return false;
        }

        await Parallel.ForEachAsync(Inventory.Suspects.Keys.Concat(Inventory.Unlisted), Repository.InParallel(token), async (id, reading) =>
        {
            if (await ExamineAsync(repository, id, reading) is ({ } pack, var content))
            {
                Add(pack with { Blobs = content?.Intact ?? pack.Blobs });
            }
        });

        // A restore does not read these blobs.
        _ = Find(DiskContent.Zeroes) == Missing ? Reserve(DiskContent.Zeroes) : 0;
        _ = Find(DiskContent.ZeroPiece) == Missing ? Reserve(DiskContent.ZeroPiece) : 0;
        return true;
    }

    /// <summary>Finds out what a suspect or unlisted pack holds.</summary>
    /// <returns>No pack if its list of blobs is lost. No content if there is no reason to distrust it.</returns>
    public async Task<(Pack? Pack, PackContent? Content)> ExamineAsync(Repository repository, BlobId id, CancellationToken token)
    {
        long length = Inventory.Lengths.GetValueOrDefault(id);
        bool isSuspect = Inventory.Suspects.TryGetValue(id, out Pack? pack) || Inventory.Noted.Contains(id);
        pack ??= await PackContent.TryReadHeaderAsync(repository, id, length, token);
        return (pack, pack is not null && isSuspect ? await PackContent.ReadAsync(repository, pack, length, token) : null);
    }

    public bool Has(PackedBlob blob) => blob.IsTree ? FindTree(blob.Id) is not null : Find(blob.Id) != Missing;

    /// <summary>True if one of these blobs is in one of these packs.</summary>
    public bool IsAnyIn(int[] numbers, HashSet<BlobId> wanted)
    {
        lock (gate)
        {
            return wanted.Count > 0
                && Array.Exists(numbers, number => number != Missing && At(number).Pack is >= 0 and int at && wanted.Contains(packs[at]));
        }
    }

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
            reserved++;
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

    /// <summary>Adds a pack that the index files may not list.</summary>
    public void Add(Pack pack)
    {
        isAmended = true;
        AddListed(pack);
    }

    private void AddListed(Pack pack)
    {
        lock (gate)
        {
            packs.Add(pack.Id);
            foreach (PackedBlob blob in pack.Blobs)
            {
                if (blob.IsTree)
                {
                    trees.TryAdd(blob.Id, (pack.Id, blob));
                }
                else
                {
                    Place(new(blob.Id, packs.Count - 1, blob.Offset, blob.StoredBytes, blob.PlainBytes));
                }
            }
        }
    }

    private void Place(Entry entry)
    {
        int number = SlotOf(entry.Id) - 1;
        if (number == Missing)
        {
            Add(entry);
        }
        else if (At(number).Pack == Missing)
        {
            At(number) = entry;
            reserved--;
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
