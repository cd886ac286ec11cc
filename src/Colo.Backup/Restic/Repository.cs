using System.Text.Json;
using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>The files of an open repository. Each is named by its hash. Thread-safe.</summary>
internal sealed class Repository(IObjectStore store, DamageNotes notes, string path, CipherKey key)
{
    public const string Config = "config";
    public const string Packs = "data";
    public const string Indexes = "index";
    public const string Keys = "keys";
    public const string Locks = "locks";
    public const string Snapshots = "snapshots";

    /// <summary>The fastest regular level of zstd.</summary>
    public const int CompressionLevel = 1;

    /// <summary>Requests at a time for many files.</summary>
    private const int ParallelReads = 4;

    /// <summary>Holds damaged snapshot files, which would stop restic.</summary>
    private const string SetAside = "set-aside";

    /// <summary>A snapshot file has less than a KiB.</summary>
    private const int MaxSetAsideBytes = 1 << 20;

    /// <summary>The largest of restic's index files have a tenth of it.</summary>
    private const int MaxDocumentBytes = 256 << 20;

    /// <summary>The first byte of a compressed document. Plain JSON begins with a bracket.</summary>
    private const byte Compressed = 2;

    public string Path => path;

    public CipherKey Key => key;

    public DamageNotes Notes => notes;

    /// <summary>The file in keys/ that has opened it.</summary>
    public byte[] KeyFile { get; init; } = [];

    public string KeyName => BlobId.Of(KeyFile).ToString();

    public byte[] ConfigFile { get; init; } = [];

    /// <summary>Why it was opened with its <see cref="SpareFiles"/>, or null.</summary>
    public string? Defect { get; set; }

    public static ParallelOptions InParallel(CancellationToken token) =>
        new() { MaxDegreeOfParallelism = ParallelReads, CancellationToken = token };

    public async Task<List<StoredFile>> ListAsync(string kind, CancellationToken token) =>
        (await store.ListAsync($"{path}/{kind}", recursive: kind == Packs, token)).Files.FindAll(file => BlobId.IsName(file.Name));

    public async Task<BlobId> WriteAsync(string kind, ArraySegment<byte> content, CancellationToken token)
    {
        BlobId id = BlobId.Of(content);
        await store.WriteAsync(PathOf(kind, id.ToString()), content, id.ToArray(), token);
        return id;
    }

    public Task DeleteAsync(string kind, string name, CancellationToken token) => store.DeleteAsync(PathOf(kind, name), token);

    /// <summary>Throws if the keys may not delete index files. No file has this name.</summary>
    public Task RequireDeletionAsync(CancellationToken token) => DeleteAsync(Indexes, default(BlobId).ToString(), token);

    /// <returns>False if the pack is missing or too short.</returns>
    public Task<bool> TryReadPackAsync(BlobId pack, long offsetBytes, Memory<byte> destination, CancellationToken token) =>
        store.TryReadAsync(PathOf(Packs, pack.ToString()), offsetBytes, destination, token);

    /// <summary>Compresses and encrypts the JSON of an index, a snapshot or a lock.</summary>
    public byte[] SealDocument(ReadOnlySpan<byte> json) => key.SealCopy([Compressed, .. Zstd.Compress(json)]);

    /// <returns>Null if the file has been deleted.</returns>
    public async Task<T?> TryReadDocumentAsync<T>(string kind, StoredFile file, Func<ReadOnlySpan<byte>, T> parse, CancellationToken token)
        where T : class
    {
        string name = PathOf(kind, file.Name);
        byte[] content = file.LengthBytes is > CipherKey.Overhead and <= MaxDocumentBytes
            ? new byte[file.LengthBytes]
            : throw BackupException.Damaged($"{name} has {file.LengthBytes} bytes");
        if (!await store.TryReadAsync(name, 0, content, token))
        {
            return null;
        }

        if (BlobId.Of(content) != BlobId.Parse(file.Name))
        {
            throw BackupException.Damaged($"{name} is damaged");
        }

        if (!key.TryOpen(content))
        {
            throw BackupException.Mixed(path);
        }

        try
        {
            Span<byte> text = CipherKey.TextOf(content);
            return parse(text[0] == Compressed ? Zstd.Decompress(text[1..], MaxDocumentBytes) : text);
        }
        catch (Exception e) when (e is InvalidDataException or JsonException or FormatException or InvalidOperationException)
        {
            throw BackupException.Damaged($"{name} cannot be parsed: {e.Message}");
        }
    }

    /// <summary>Moves a file away if a second read confirms that it does not match its name.</summary>
    public async Task SetAsideAsync(string kind, StoredFile file, CancellationToken token)
    {
        byte[] content = new byte[Math.Min(file.LengthBytes, MaxSetAsideBytes)];
        if ((content.Length == 0 || await store.TryReadAsync(PathOf(kind, file.Name), 0, content, token))
            && BlobId.Of(content) is var hash && hash != BlobId.Parse(file.Name))
        {
            await store.WriteAsync(PathOf(SetAside, file.Name), content, hash.ToArray(), token);
            await DeleteAsync(kind, file.Name, token);
        }
    }

    private string PathOf(string kind, string name) => kind == Packs ? $"{path}/{kind}/{name[..2]}/{name}" : $"{path}/{kind}/{name}";
}
