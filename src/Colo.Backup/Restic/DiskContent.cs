using System.IO.Compression;
using System.Security.Cryptography;
using System.Text;

namespace Colo.Backup.Restic;

/// <summary>The blobs of a disk, stored as a tree with one file. Its JSON is streamed, because it has 134 MiB for each TiB.</summary>
internal sealed class DiskContent
{
    /// <summary>`restic restore --sparse` recognizes a blob of zeroes only at this size.</summary>
    public const int BlobBytes = 512 << 10;

    /// <summary>The compressed tree of a full disk must fit into one array.</summary>
    public const long MaxSizeBytes = 16L << 40;

    /// <summary>An ID in quotes, and a comma or the closing bracket.</summary>
    private const int ItemBytes = BlobId.Digits + 3;

    private const int CompressedItemBytes = 38;
    private const long LargeBytes = 256L << 30;
    private const int BatchItems = 1024;
    private const int MaxStartBytes = 4096;
    private const string DefinitionStart = ",\"vm_definition\":\"";

    public DiskContent(BlobIndex index, long sizeBytes)
    {
        (Index, SizeBytes) = (index, sizeBytes);
        Blobs = new int[(sizeBytes + BlobBytes - 1) / BlobBytes];
        Array.Fill(Blobs, BlobIndex.Missing);
    }

    public static BlobId Zeroes { get; } = BlobId.Of(new byte[BlobBytes]);

    public BlobIndex Index { get; }

    public long SizeBytes { get; }

    /// <summary>For each position, the blob's number in <see cref="Index"/>, or <see cref="BlobIndex.Missing"/>.</summary>
    public int[] Blobs { get; }

    public bool IsComplete => !Blobs.AsSpan().Contains(BlobIndex.Missing);

    /// <summary>In Base64, or empty. It is a field of the file's node, which restic keeps and does not list.</summary>
    public string VmDefinition { get; set; } = "";

    /// <summary>Chooses the name of the file in a new tree.</summary>
    public bool HasGaps { get; set; }

    private BlobId TreePack { get; init; }

    private static ReadOnlySpan<byte> ListStart => "\"content\":["u8;

    /// <summary>restic knows no <see cref="Gaps"/>. The other name keeps its users from taking their zeroes for data.</summary>
    public static string FileName(bool hasGaps) => hasGaps ? "incomplete-disk.raw" : "disk.raw";

    public static async Task<DiskContent> LoadAsync(Repository repository, BlobIndex index, BackupFile backup, CancellationToken token)
    {
        string what = $"the tree of {backup.Stored.Reference}";
        (BlobId pack, PackedBlob tree) = index.FindTree(backup.Tree) ?? throw BackupException.Damaged($"{what} is missing");
        byte[] message = GC.AllocateUninitializedArray<byte>(tree.StoredBytes);
        if (!await repository.TryReadPackAsync(pack, tree.Offset, message, token) || !repository.Key.TryOpen(message))
        {
            await repository.Notes.AddAsync(repository, pack, token);
            throw BackupException.Damaged($"{what} in pack {pack} is damaged");
        }

        DiskContent content = new(index, backup.Stored.Snapshot.SizeBytes) { TreePack = pack };
        try
        {
            MemoryStream stored = new(message, CipherKey.NonceBytes, message.Length - CipherKey.Overhead);
            using Stream json = tree.PlainBytes == 0 ? stored : new ZstandardStream(stored, CompressionMode.Decompress);
            return content.Read(json) == backup.Tree ? content : throw new FormatException("its hash differs");
        }
        catch (Exception e) when (e is FormatException or EndOfStreamException or InvalidDataException)
        {
            throw BackupException.Damaged($"{what} is not that of a disk: {e.Message}");
        }
    }

    /// <summary>Loads the content, and looks for what the index lacks in damaged and unlisted packs. Blobs may still be missing.</summary>
    public static async Task<DiskContent> RecoverAsync(Repository repository, BlobIndex index, BackupFile backup, CancellationToken token)
    {
        DiskContent? listed = index.FindTree(backup.Tree) is null ? null : await LoadAsync(repository, index, backup, token);
        bool mayHaveMore = listed?.IsComplete != true && await index.TryRecoverAsync(repository, token);
        return listed is null || mayHaveMore ? await LoadAsync(repository, index, backup, token) : listed;
    }

    public IEnumerable<int> MissingPositions() => Enumerable.Range(0, Blobs.Length).Where(position => Blobs[position] == BlobIndex.Missing);

    public bool DependsOn(HashSet<BlobId> packs) => packs.Contains(TreePack) || Index.IsAnyIn(Blobs, packs);

    public int LengthAt(int position) => (int)Math.Min(BlobBytes, SizeBytes - ((long)position * BlobBytes));

    /// <summary>Each phase of an upload has large buffers. Without this, the peak memory would be their sum.</summary>
    public void FreeGarbageIfLarge()
    {
        if (SizeBytes >= LargeBytes)
        {
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Aggressive, blocking: true, compacting: true);
        }
    }

    /// <summary>Returns a complete pack that holds only the tree.</summary>
    public (ArraySegment<byte> Bytes, PackedBlob Tree) ToPack(CipherKey key, DateTimeOffset time)
    {
        int zeroes = Blobs.AsSpan().Count(Index.Find(Zeroes));
        MemoryStream pack = new(((Blobs.Length - zeroes) * CompressedItemBytes) + (zeroes / 16) + MaxStartBytes + VmDefinition.Length);
        pack.Position = CipherKey.NonceBytes;
        (BlobId id, long plainBytes) = Write(pack, time);
        int storedBytes = (int)pack.Length + CipherKey.Overhead - CipherKey.NonceBytes;
        pack.SetLength(storedBytes + PackedBlob.HeaderBytes(1));
        PackedBlob tree = new(id, IsTree: true, 0, storedBytes, checked((uint)plainBytes));
        key.Seal(pack.GetBuffer().AsSpan(0, storedBytes));
        PackedBlob.WriteHeader([tree], key, pack.GetBuffer().AsSpan(storedBytes));
        return (new(pack.GetBuffer(), 0, (int)pack.Length), tree);
    }

    private (BlobId Id, long PlainBytes) Write(Stream destination, DateTimeOffset time)
    {
        using IncrementalHash hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        using ZstandardStream zstd = new(destination, new ZstandardCompressionOptions { Quality = Repository.CompressionLevel }, true);
        long plainBytes = 0;
        void Append(ReadOnlySpan<byte> text)
        {
            hash.AppendData(text);
            zstd.Write(text);
            plainBytes += text.Length;
        }

        const int OwnerMayReadAndWrite = 0b110_000_000;
        Append(Encoding.UTF8.GetBytes(
            $"{{\"nodes\":[{{\"name\":\"{FileName(HasGaps)}\",\"type\":\"file\",\"mode\":{OwnerMayReadAndWrite},"
            + $"\"mtime\":\"{time:O}\",\"atime\":\"{time:O}\",\"ctime\":\"{time:O}\",\"uid\":0,\"gid\":0,\"size\":{SizeBytes},"));
        Append(ListStart);
        byte[] batch = new byte[BatchItems * ItemBytes];
        for (int position = 0; position < Blobs.Length; position++)
        {
            Span<byte> item = batch.AsSpan(position % BatchItems * ItemBytes, ItemBytes);
            bool isLast = position == Blobs.Length - 1;
            Index.IdOf(Blobs[position]).Format(item[1..]);
            (item[0], item[^2], item[^1]) = ((byte)'"', (byte)'"', (byte)(isLast ? ']' : ','));
            if (isLast || (position + 1) % BatchItems == 0)
            {
                Append(batch.AsSpan(0, ((position % BatchItems) + 1) * ItemBytes));
            }
        }

        Append(Encoding.ASCII.GetBytes(VmDefinition.Length > 0 ? $"{DefinitionStart}{VmDefinition}\"" : ""));
        Append("}]}\n"u8);
        return (BlobId.From(hash.GetHashAndReset()), plainBytes);
    }

    /// <summary>A tree never changes, because it is named by its hash. So it has exactly the layout of <see cref="Write"/>.</summary>
    private BlobId Read(Stream json)
    {
        using IncrementalHash hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        byte[] batch = new byte[BatchItems * ItemBytes];
        int length = 0;
        while (!batch.AsSpan(0, length).EndsWith(ListStart))
        {
            json.ReadExactly(batch, length < MaxStartBytes ? length++ : throw new FormatException("it lists no blobs"), 1);
        }

        hash.AppendData(batch, 0, length);
        for (int position = 0; position < Blobs.Length; position++)
        {
            if (position % BatchItems == 0)
            {
                length = Math.Min(BatchItems, Blobs.Length - position) * ItemBytes;
                json.ReadExactly(batch, 0, length);
                hash.AppendData(batch, 0, length);
            }

            ReadOnlySpan<byte> item = batch.AsSpan(position % BatchItems * ItemBytes, ItemBytes);
            Blobs[position] = item[^1] == (position == Blobs.Length - 1 ? ']' : ',')
                ? Index.Find(BlobId.Parse(item[1..^2]))
                : throw new FormatException("the number of its blobs does not match the size");
        }

        length = json.ReadAtLeast(batch, batch.Length, throwOnEndOfStream: false);
        hash.AppendData(batch, 0, length);
        string end = Encoding.ASCII.GetString(batch, 0, length);
        VmDefinition = end.StartsWith(DefinitionStart, StringComparison.Ordinal) ? end[DefinitionStart.Length..].Split('"')[0] : "";
        return BlobId.From(hash.GetHashAndReset());
    }
}
