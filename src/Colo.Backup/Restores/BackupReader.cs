using System.Buffers;
using System.Collections.Concurrent;
using System.IO.Compression;
using Colo.Backup.Restic;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Restores;

/// <param name="Plain">Receives the blob at this position of the disk, and has its length.</param>
internal readonly record struct BlobRead(int Position, Memory<byte> Plain);

/// <summary>Reads the blobs of a backup and verifies each against its hash. Thread-safe.</summary>
/// <remarks>It takes no lock, so it works with keys that may only read. If a prune moves its blobs, it reads the index again.</remarks>
internal sealed class BackupReader
{
    /// <summary>A prune changes the index a few times.</summary>
    private const int LoadAttempts = 5;

    /// <summary>The pieces of a busy disk are spread over many packs, and each costs a round trip.</summary>
    private const int ParallelRequests = 64;

    /// <summary>One request reads two blobs if at most this much is between them.</summary>
    private const int MaxSkippedBytes = 2 * BlobLayout.PieceBytes;

    private readonly IndexCache indexes;
    private readonly SemaphoreSlim reloading = new(1, 1), requests = new(ParallelRequests);

    /// <summary>The positions that read as zeroes instead of their data.</summary>
    private readonly ConcurrentDictionary<int, bool> skipped = new();

    private volatile Loaded loaded = null!;

    private BackupReader(Repository repository, IndexCache indexes, BackupFile backup, bool skipsDamaged) =>
        (Repository, this.indexes, Backup, SkipsDamaged) = (repository, indexes, backup, skipsDamaged);

    public Repository Repository { get; }

    public DiskContent Content => loaded.Content;

    /// <summary>The blobs that are neither zeroes nor missing.</summary>
    public DirtyBitmap Data => loaded.Data;

    public BackupFile Backup { get; }

    /// <summary>Includes the definition of the VM.</summary>
    public StoredBackup Described { get; private set; } = null!;

    public bool SkipsDamaged { get; }

    public BackupDamage? Skipped => LostBlocks.Describe(Backup.Stored, Content, skipped.Keys.Order());

    public static async Task<BackupReader> OpenAsync(
        Repositories repositories, BackupFiles files, BackupReference reference, OpenBackupRequest request, CancellationToken token)
    {
        if (await repositories.TryOpenAsync(reference.Repository, token) is { } repository
            && await files.TryFindAsync(repository, reference.Name, token) is { } backup)
        {
            BackupReader reader = backup.Stored.BelongsTo(request.Namespace)
                ? new(repository, repositories.Indexes, backup, request.SkipDamaged)
                : throw BackupException.OtherNamespace($"the backup {reference}", request.Namespace);
            await reader.LoadAsync(token);
            reader.Described = new(backup.Stored)
            {
                VmDefinition = backup.HasDefinitionTag
                    ? await BackupFiles.ReadDefinitionTagAsync(repository, backup, token)
                    : reader.Content.VmDefinition,
            };
            return reader;
        }

        throw new BackupException(FailureReason.NoSuchBackup, $"the target has no backup {reference}");
    }

    public bool HasData(int position) => loaded.HasData(position);

    public async Task ReadAsync(BlobRead[] blobs, CancellationToken token)
    {
        for (Loaded used = loaded; await TryReadAsync(used, blobs, token) is [Piece first, ..] bad; used = loaded)
        {
            foreach (BlobId pack in bad.Select(piece => piece.Pack).Distinct())
            {
                await Repository.Notes.AddAsync(Repository, pack, token);
            }

            if (await TryReloadAsync(used, token))
            {
                continue;
            }

            if (!SkipsDamaged)
            {
                throw BackupException.Damaged($"pack {first.Pack} of {Repository.Path} is damaged or missing");
            }

            foreach (Piece piece in bad)
            {
                piece.Plain.Span.Clear();
                skipped[piece.Position] = true;
            }

            return;
        }
    }

    /// <returns>True if there is a newer index, in which a prune or a repair may have moved the blobs.</returns>
    private async Task<bool> TryReloadAsync(Loaded used, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(reloading, token);
        if (ReferenceEquals(loaded, used) && await used.Content.Index.Inventory.IsOutdatedAsync(Repository, token))
        {
            await LoadAsync(token);
        }

        return !ReferenceEquals(loaded, used);
    }

    private async Task LoadAsync(CancellationToken token)
    {
        if (!SkipsDamaged && Backup.Stored.Unreadable is { } gaps)
        {
            throw new BackupException(FailureReason.UnreadableBlocks, gaps.Cause.Message);
        }

        DiskContent content = await LoadContentAsync(token);
        if (!SkipsDamaged && LostBlocks.Describe(Backup.Stored, content, content.MissingPositions()) is { } lost)
        {
            throw new BackupException(FailureReason.DamagedRepository, lost.Cause.Message);
        }

        foreach (int position in content.MissingPositions())
        {
            skipped[position] = true;
        }

        DirtyBitmap data = new(content.SizeBytes, BlobLayout.PieceBytes);
        for (int position = 0; position < content.Blobs.Length; position++)
        {
            _ = content.Blobs[position] == BlobIndex.Missing || content.IsZero(position) ? 0 : data.Set(content.Layout.RangeAt(position));
        }

        loaded = new(content, data);
        content.Index.Remember(content);
        indexes.Return(Repository, content.Index);
    }

    private async Task<DiskContent> LoadContentAsync(CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            BlobIndex index = await indexes.TakeAsync(Repository, token);
            try
            {
                DiskContent content = await DiskContent.RecoverAsync(Repository, index, Backup, token);
                if (content.IsComplete || attempt == LoadAttempts || !await index.Inventory.IsOutdatedAsync(Repository, token))
                {
                    return content;
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository && attempt < LoadAttempts)
            {
                if (!await index.Inventory.IsOutdatedAsync(Repository, token))
                {
                    throw;
                }
            }
        }
    }

    /// <summary>Reads blobs that follow each other in a pack with one request.</summary>
    /// <returns>The blobs that are damaged or missing.</returns>
    private async Task<Piece[]> TryReadAsync(Loaded used, BlobRead[] blobs, CancellationToken token)
    {
        List<Piece> pieces = [];
        foreach ((int position, Memory<byte> plain) in blobs)
        {
            if (!used.HasData(position))
            {
                plain.Span.Clear();
                continue;
            }

            (BlobId pack, PackedBlob blob) = used.Content.Index.Locate(used.Content.Blobs[position]);
            pieces.Add(blob.StoredBytes <= 2 * BlobLayout.BlockBytes
                ? new(position, pack, blob, plain)
                : throw BackupException.Damaged($"the blob {blob.Id} of {Repository.Path} is too large"));
        }

        List<List<Piece>> runs = [];
        foreach (Piece piece in pieces.OrderBy(piece => piece.Pack.A).ThenBy(piece => piece.Blob.Offset))
        {
            if (runs is not [.., [.., Piece last]] || last.Pack != piece.Pack || piece.Blob.Offset - last.End is < 0 or > MaxSkippedBytes)
            {
                runs.Add([]);
            }

            runs[^1].Add(piece);
        }

        return [.. (await Task.WhenAll(runs.Select(run => TryReadRunAsync(run, token)))).SelectMany(bad => bad)];
    }

    private async Task<List<Piece>> TryReadRunAsync(List<Piece> run, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(requests, token);
        uint start = run[0].Blob.Offset;
        int length = (int)(run[^1].End - start);
        byte[] stored = ArrayPool<byte>.Shared.Rent(length);
        try
        {
            if (!await Repository.TryReadPackAsync(run[0].Pack, start, stored.AsMemory(0, length), token))
            {
                return run;
            }

            return run.FindAll(piece =>
                !TryUnpack(piece.Blob, stored.AsSpan((int)(piece.Blob.Offset - start), piece.Blob.StoredBytes), piece.Plain.Span));
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(stored);
        }
    }

    private bool TryUnpack(PackedBlob blob, Span<byte> message, Span<byte> plain)
    {
        Span<byte> text = CipherKey.TextOf(message);
        int length = text.Length;
        return Repository.Key.TryOpen(message)
            && (blob.PlainBytes == 0 ? text.TryCopyTo(plain) : ZstandardDecoder.TryDecompress(text, plain, out length))
            && length == plain.Length && BlobId.Of(plain) == blob.Id;
    }

    private sealed record Loaded(DiskContent Content, DirtyBitmap Data)
    {
        public bool HasData(int position) => Data.IsSet(Content.Layout.RangeAt(position).Offset);
    }

    private sealed record Piece(int Position, BlobId Pack, PackedBlob Blob, Memory<byte> Plain)
    {
        public long End => (long)Blob.Offset + Blob.StoredBytes;
    }
}
