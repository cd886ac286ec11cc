using System.Buffers;
using System.IO.Compression;
using System.Security.Cryptography;
using System.Text;

namespace Colo.Backup.Restic;

/// <summary>The blobs of a disk, stored as a tree with one file. Its JSON is streamed, because it has 134 MiB for each TiB.</summary>
internal sealed class DiskContent
{
    /// <summary>The compressed tree of a full disk must fit into one array.</summary>
    public const long MaxSizeBytes = 16L << 40;

    /// <summary>An ID in quotes, and a comma or the closing bracket.</summary>
    private const int ItemBytes = BlobId.Digits + 3;

    private const int CompressedItemBytes = 38;
    private const long LargeBytes = 256L << 30;
    private const int BatchItems = 1024;

    /// <summary>The fields before the list of blobs. A split block adds at most 9 characters.</summary>
    private const int FieldsBytes = 4096, MaxStartBytes = FieldsBytes + (9 * BlobLayout.MaxSplit);

    private const string DefinitionStart = ",\"vm_definition\":\"", LayoutStart = "\"split_blocks\":\"";

    public DiskContent(BlobIndex index, BlobLayout layout)
    {
        (Index, Layout) = (index, layout);
        Blobs = new int[layout.Count];
        Array.Fill(Blobs, BlobIndex.Missing);
    }

    public static BlobId Zeroes { get; } = BlobId.Of(new byte[BlobLayout.BlockBytes]);

    public static BlobId ZeroPiece { get; } = BlobId.Of(new byte[BlobLayout.PieceBytes]);

    public BlobIndex Index { get; }

    public BlobLayout Layout { get; }

    public long SizeBytes => Layout.SizeBytes;

    /// <summary>The ID of the tree that was read, or written by <see cref="ToPack"/>.</summary>
    public BlobId Tree { get; private set; }

    /// <summary>For each position, the blob's number in <see cref="Index"/>, or <see cref="BlobIndex.Missing"/>.</summary>
    public int[] Blobs { get; }

    public bool IsComplete => !Blobs.AsSpan().Contains(BlobIndex.Missing);

    /// <summary>In Base64, or empty. It is a field of the file's node, which restic keeps and does not list.</summary>
    public string VmDefinition { get; set; } = "";

    /// <summary>Chooses the name of the file in a new tree.</summary>
    public bool HasGaps { get; set; }

    private BlobId TreePack { get; set; }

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

        try
        {
            MemoryStream stored = new(message, CipherKey.NonceBytes, message.Length - CipherKey.Overhead);
            using Stream json = tree.PlainBytes == 0 ? stored : new ZstandardStream(stored, CompressionMode.Decompress);
            DiskContent content = Read(json, index, backup.Stored.Snapshot.SizeBytes);
            content.TreePack = pack;
            return content.Tree == backup.Tree ? content : throw new FormatException("its hash differs");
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

    /// <returns>Null if the blob is missing.</returns>
    public BlobId? IdAt(int position) => Blobs[position] == BlobIndex.Missing ? null : Index.IdOf(Blobs[position]);

    public bool IsZero(int position) => IdAt(position) is { } id && (id == Zeroes || id == ZeroPiece);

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
        MemoryStream pack = new(((Blobs.Length - zeroes) * CompressedItemBytes) + (zeroes / 16) + FieldsBytes + VmDefinition.Length);
        pack.Position = CipherKey.NonceBytes;
        (Tree, long plainBytes) = Write(pack, time);
        int storedBytes = (int)pack.Length + CipherKey.Overhead - CipherKey.NonceBytes;
        pack.SetLength(storedBytes + PackedBlob.HeaderBytes(1));
        PackedBlob tree = new(Tree, IsTree: true, 0, storedBytes, checked((uint)plainBytes));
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
        Append(Encoding.ASCII.GetBytes(Layout.HasSplit ? $"{LayoutStart}{Layout.ToText()}\"," : ""));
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
    private static DiskContent Read(Stream json, BlobIndex index, long sizeBytes)
    {
        using IncrementalHash hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        ArrayBufferWriter<byte> start = new();
        while (!start.WrittenSpan.EndsWith(ListStart))
        {
            json.ReadExactly(start.WrittenCount < MaxStartBytes ? start.GetSpan()[..1] : throw new FormatException("it lists no blobs"));
            start.Advance(1);
        }

        hash.AppendData(start.WrittenSpan);
        DiskContent content = new(index, BlobLayout.Parse(FieldOf(start.WrittenSpan, LayoutStart), sizeBytes));
        content.ReadList(json, hash);
        return content;
    }

    /// <returns>Empty if the field is absent.</returns>
    private static string FieldOf(ReadOnlySpan<byte> json, string start) =>
        Encoding.ASCII.GetString(json).Split(start, 2) is [_, string rest] ? rest.Split('"', 2)[0] : "";

    private void ReadList(Stream json, IncrementalHash hash)
    {
        byte[] batch = new byte[BatchItems * ItemBytes];
        int length;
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
        VmDefinition = FieldOf(batch.AsSpan(0, length), DefinitionStart);
        Tree = BlobId.From(hash.GetHashAndReset());
    }
}
