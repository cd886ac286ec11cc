using System.Buffers;
using System.Collections.Concurrent;
using System.IO.Compression;
using Colo.Backup.Restic;
using Colo.Contracts;

namespace Colo.Backup.Restores;

/// <summary>Reads the blobs of a backup and verifies each against its hash. Thread-safe.</summary>
/// <remarks>It takes no lock, so it works with keys that may only read. If a prune moves its blobs, it reads the index again.</remarks>
internal sealed class BackupReader
{
    /// <summary>A prune changes the index a few times.</summary>
    private const int LoadAttempts = 5;

    private readonly Repository repository;
    private readonly SemaphoreSlim reloading = new(1, 1);

    /// <summary>The positions that read as zeroes instead of their data.</summary>
    private readonly ConcurrentDictionary<int, bool> skipped = new();

    private volatile Layout layout = null!;

    private BackupReader(Repository repository, BackupFile backup, bool skipsDamaged) =>
        (this.repository, Backup, SkipsDamaged) = (repository, backup, skipsDamaged);

    public BackupFile Backup { get; }

    /// <summary>Includes the definition of the VM.</summary>
    public StoredBackup Described { get; private set; } = null!;

    public bool SkipsDamaged { get; }

    public BackupDamage? Skipped => LostBlocks.Describe(Backup.Stored, layout.Content, skipped.Keys.Order());

    public static async Task<BackupReader> OpenAsync(
        Repositories repositories, BackupFiles files, BackupReference reference, OpenBackupRequest request, CancellationToken token)
    {
        if (await repositories.TryOpenAsync(reference.Repository, token) is { } repository
            && (await repository.ListAsync(Repository.Snapshots, token)).Find(file => file.Name == reference.Name)
                is { Name: not null } found
            && await files.TryReadAsync(repository, found, token) is { } backup)
        {
            BackupReader reader = backup.Stored.BelongsTo(request.Namespace)
                ? new(repository, backup, request.SkipDamaged)
                : throw BackupException.OtherNamespace($"the backup {reference}", request.Namespace);
            await reader.LoadAsync(token);
            reader.Described = new(backup.Stored)
            {
                VmDefinition = backup.HasDefinitionTag
                    ? await BackupFiles.ReadDefinitionTagAsync(repository, backup, token)
                    : reader.layout.Content.VmDefinition,
            };
            return reader;
        }

        throw new BackupException(FailureReason.NoSuchBackup, $"the target has no backup {reference}");
    }

    /// <summary>Returns how many of the blobs from this position on are, like the first, zeroes or not.</summary>
    public int CountAlike(int position, int most, out bool isZeroes)
    {
        (DiskContent content, int zeroes) = layout;
        ReadOnlySpan<int> blobs = content.Blobs.AsSpan(position, Math.Min(most, content.Blobs.Length - position));
        isZeroes = blobs[0] == zeroes;
        int other = isZeroes ? blobs.IndexOfAnyExcept(zeroes) : blobs.IndexOf(zeroes);
        return other < 0 ? blobs.Length : other;
    }

    /// <param name="destination">Ends with a blob, or with the disk.</param>
    public async Task ReadAsync(int position, Memory<byte> destination, CancellationToken token)
    {
        for (Layout used = layout; await TryReadAsync(used, position, destination, token) is [Piece first, ..] bad; used = layout)
        {
            foreach (BlobId pack in bad.Select(piece => piece.Pack).Distinct())
            {
                await repository.Notes.AddAsync(repository, pack, token);
            }

            if (await TryReloadAsync(used, token))
            {
                continue;
            }

            if (!SkipsDamaged)
            {
                throw BackupException.Damaged($"pack {first.Pack} of {repository.Path} is damaged or missing");
            }

            foreach (Piece piece in bad)
            {
                piece.Plain.Span.Clear();
                skipped[piece.Position] = true;
            }

            return;
        }
    }

    /// <returns>True if there is a newer layout, in which a prune or a repair may have moved the blobs.</returns>
    private async Task<bool> TryReloadAsync(Layout used, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(reloading, token);
        if (ReferenceEquals(layout, used) && await used.Content.Index.Inventory.IsOutdatedAsync(repository, token))
        {
            await LoadAsync(token);
        }

        return !ReferenceEquals(layout, used);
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

        int zeroes = content.Index.Find(DiskContent.Zeroes);
        content.Blobs.AsSpan().Replace(BlobIndex.Missing, zeroes);
        layout = new(content, zeroes);
    }

    private async Task<DiskContent> LoadContentAsync(CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            BlobIndex index = await BlobIndex.LoadAsync(repository, token);
            try
            {
                DiskContent content = await DiskContent.RecoverAsync(repository, index, Backup, token);
                if (content.IsComplete || attempt == LoadAttempts || !await index.Inventory.IsOutdatedAsync(repository, token))
                {
                    return content;
                }
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository && attempt < LoadAttempts)
            {
                if (!await index.Inventory.IsOutdatedAsync(repository, token))
                {
                    throw;
                }
            }
        }
    }

    /// <summary>Reads blobs that follow each other in a pack with one request.</summary>
    /// <returns>The blobs that are damaged or missing.</returns>
    private async Task<Piece[]> TryReadAsync(Layout used, int first, Memory<byte> destination, CancellationToken token)
    {
        List<Piece> pieces = [];
        for (int position = first; !destination.IsEmpty; position++)
        {
            Memory<byte> plain = destination[..used.Content.LengthAt(position)];
            destination = destination[plain.Length..];
            if (used.Content.Blobs[position] == used.Zeroes)
            {
                plain.Span.Clear();
                continue;
            }

            (BlobId pack, PackedBlob blob) = used.Content.Index.Locate(used.Content.Blobs[position]);
            pieces.Add(blob.StoredBytes <= 2 * DiskContent.BlobBytes
                ? new(position, pack, blob, plain)
                : throw BackupException.Damaged($"the blob {blob.Id} of {repository.Path} is too large"));
        }

        List<List<Piece>> runs = [];
        foreach (Piece piece in pieces.OrderBy(piece => piece.Pack.A).ThenBy(piece => piece.Blob.Offset))
        {
            if (runs is not [.., [.., Piece last]] || last.Pack != piece.Pack || last.End != piece.Blob.Offset)
            {
                runs.Add([]);
            }

            runs[^1].Add(piece);
        }

        return [.. (await Task.WhenAll(runs.Select(run => TryReadRunAsync(run, token)))).SelectMany(bad => bad)];
    }

    private async Task<List<Piece>> TryReadRunAsync(List<Piece> run, CancellationToken token)
    {
        uint start = run[0].Blob.Offset;
        int length = (int)(run[^1].End - start);
        byte[] stored = ArrayPool<byte>.Shared.Rent(length);
        try
        {
            if (!await repository.TryReadPackAsync(run[0].Pack, start, stored.AsMemory(0, length), token))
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
        return repository.Key.TryOpen(message)
            && (blob.PlainBytes == 0 ? text.TryCopyTo(plain) : ZstandardDecoder.TryDecompress(text, plain, out length))
            && length == plain.Length && BlobId.Of(plain) == blob.Id;
    }

    /// <param name="Zeroes">The number of the blob of zeroes.</param>
    private sealed record Layout(DiskContent Content, int Zeroes);

    private sealed record Piece(int Position, BlobId Pack, PackedBlob Blob, Memory<byte> Plain)
    {
        public long End => (long)Blob.Offset + Blob.StoredBytes;
    }
}
