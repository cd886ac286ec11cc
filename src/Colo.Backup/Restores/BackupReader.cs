using System.Buffers;
using Colo.Backup.Restic;
using ZstdSharp;

namespace Colo.Backup.Restores;

/// <summary>Reads the blobs of a backup and verifies each against its hash. Thread-safe.</summary>
/// <remarks>It takes no lock, so it works with keys that may only read. If a prune moves its blobs, it reads the index again.</remarks>
internal sealed class BackupReader
{
    /// <summary>A prune changes the index a few times.</summary>
    private const int LoadAttempts = 5;

    private readonly Repository repository;
    private readonly SemaphoreSlim reloading = new(1, 1);
    private volatile Layout layout;

    private BackupReader(Repository repository, BackupFile backup, Layout layout) =>
        (this.repository, Backup, this.layout) = (repository, backup, layout);

    public BackupFile Backup { get; }

    public static async Task<BackupReader> OpenAsync(
        Repositories repositories, BackupFiles files, BackupReference reference, string asker, CancellationToken token)
    {
        if (await repositories.TryOpenAsync(reference.Repository, token) is { } repository
            && (await repository.ListAsync(Repository.Snapshots, token)).Find(file => file.Name == reference.Name)
                is { Name: not null } found
            && await files.TryReadAsync(repository, found, token) is { } backup)
        {
            return backup.Stored.BelongsTo(asker)
                ? new(repository, backup, await LoadAsync(repository, backup, token))
                : throw BackupException.OtherNamespace($"the backup {reference}", asker);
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
        for (Layout used = layout; await TryReadAsync(used, position, destination, token) is { } missing; used = layout)
        {
            await reloading.WaitAsync(token);
            try
            {
                if (ReferenceEquals(layout, used))
                {
                    layout = await used.Content.Index.IsOutdatedAsync(repository, token)
                        ? await LoadAsync(repository, Backup, token)
                        : throw BackupException.Damaged($"pack {missing} of {repository.Path} is missing or cut off");
                }
            }
            finally
            {
                reloading.Release();
            }
        }
    }

    private static async Task<Layout> LoadAsync(Repository repository, BackupFile backup, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            BlobIndex index = await BlobIndex.LoadAsync(repository, token);
            try
            {
                DiskContent content = await DiskContent.LoadAsync(repository, index, backup, token);
                return content.Blobs.AsSpan().Count(BlobIndex.Missing) is > 0 and int missing
                    ? throw BackupException.Damaged($"{missing} blobs of {backup.Stored.Reference} are missing")
                    : new(content, index.Find(DiskContent.Zeroes));
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository && attempt < LoadAttempts)
            {
                if (!await index.IsOutdatedAsync(repository, token))
                {
                    throw;
                }
            }
        }
    }

    /// <summary>Reads blobs that follow each other in a pack with one request.</summary>
    /// <returns>A pack that is missing, or null.</returns>
    private async Task<BlobId?> TryReadAsync(Layout used, int first, Memory<byte> destination, CancellationToken token)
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
            pieces.Add(blob.StoredBytes <= 2 * DiskContent.BlobBytes ? new(pack, blob, plain) : throw Damaged(pack, blob));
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

        return Array.Find(await Task.WhenAll(runs.Select(run => TryReadRunAsync(run, token))), missing => missing is not null);
    }

    private async Task<BlobId?> TryReadRunAsync(List<Piece> run, CancellationToken token)
    {
        uint start = run[0].Blob.Offset;
        int length = (int)(run[^1].End - start);
        byte[] stored = ArrayPool<byte>.Shared.Rent(length);
        try
        {
            if (!await repository.TryReadPackAsync(run[0].Pack, start, stored.AsMemory(0, length), token))
            {
                return run[0].Pack;
            }

            using Decompressor zstd = new();
            foreach ((BlobId pack, PackedBlob blob, Memory<byte> plain) in run)
            {
                if (!TryUnpack(zstd, blob, stored.AsSpan((int)(blob.Offset - start), blob.StoredBytes), plain.Span))
                {
                    throw Damaged(pack, blob);
                }
            }

            return null;
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(stored);
        }
    }

    private bool TryUnpack(Decompressor zstd, PackedBlob blob, Span<byte> message, Span<byte> plain)
    {
        try
        {
            Span<byte> text = CipherKey.TextOf(message);
            return repository.Key.TryOpen(message)
                && (blob.PlainBytes == 0 ? text.Length == plain.Length && text.TryCopyTo(plain) : zstd.Unwrap(text, plain) == plain.Length)
                && BlobId.Of(plain) == blob.Id;
        }
        catch (ZstdException)
        {
            return false;
        }
    }

    private BackupException Damaged(BlobId pack, PackedBlob blob) =>
        BackupException.Damaged($"pack {pack} of {repository.Path} is damaged at offset {blob.Offset}");

    /// <param name="Zeroes">The number of the blob of zeroes.</param>
    private sealed record Layout(DiskContent Content, int Zeroes);

    private sealed record Piece(BlobId Pack, PackedBlob Blob, Memory<byte> Plain)
    {
        public long End => (long)Blob.Offset + Blob.StoredBytes;
    }
}
