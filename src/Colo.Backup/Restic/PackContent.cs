using System.Buffers;
using System.Buffers.Binary;
using System.IO.Compression;
using System.Security.Cryptography;

namespace Colo.Backup.Restic;

/// <summary>A pack that was read and verified blob by blob.</summary>
/// <param name="Intact">The blobs that match their hashes.</param>
/// <param name="IsWhole">All blobs are intact, and the file matches its name.</param>
internal sealed record PackContent(byte[] Bytes, List<PackedBlob> Intact, bool IsWhole)
{
    /// <summary>restic's limit.</summary>
    private const int MaxHeaderBytes = 16 << 20;

    /// <param name="lengthBytes">The length of the file, or 0 if it is missing.</param>
    public static async Task<PackContent> ReadAsync(Repository repository, Pack pack, long lengthBytes, CancellationToken token)
    {
        byte[] bytes = GC.AllocateUninitializedArray<byte>(checked((int)Math.Min(lengthBytes, pack.LengthBytes)));
        if (bytes.Length == 0 || !await repository.TryReadPackAsync(pack.Id, 0, bytes, token))
        {
            return new([], [], IsWhole: false);
        }

        List<PackedBlob> intact = pack.Blobs.FindAll(blob => blob.Offset + blob.StoredBytes <= bytes.Length
            && IsIntact(blob, bytes.AsSpan((int)blob.Offset, blob.StoredBytes), repository.Key));
        return new(bytes, intact, intact.Count == pack.Blobs.Count && lengthBytes == bytes.Length && BlobId.Of(bytes) == pack.Id);
    }

    /// <summary>Reads the list of blobs at the end of a pack.</summary>
    /// <returns>Null if that is damaged.</returns>
    public static async Task<Pack?> TryReadHeaderAsync(Repository repository, BlobId id, long lengthBytes, CancellationToken token)
    {
        byte[] last = new byte[sizeof(int)];
        long end = lengthBytes - last.Length;
        int length = end > 0 && await repository.TryReadPackAsync(id, end, last, token) ? BinaryPrimitives.ReadInt32LittleEndian(last) : 0;
        if (length <= CipherKey.Overhead || length > Math.Min(end, MaxHeaderBytes))
        {
            return null;
        }

        byte[] header = new byte[length];
        return await repository.TryReadPackAsync(id, end - length, header, token) && repository.Key.TryOpen(header)
            && PackedBlob.TryParseHeader(CipherKey.TextOf(header)) is { } blobs
            && new Pack(id, blobs) is var pack && pack.LengthBytes == lengthBytes
                ? pack
                : null;
    }

    /// <summary>Decrypts a copy, because a repair stores the blob as it is. A tree is too large to decompress at once.</summary>
    private static bool IsIntact(PackedBlob blob, ReadOnlySpan<byte> message, CipherKey key)
    {
        byte[] copy = blob.IsTree ? new byte[message.Length] : ArrayPool<byte>.Shared.Rent(message.Length);
        try
        {
            message.CopyTo(copy);
            if (!key.TryOpen(copy.AsSpan(0, message.Length)))
            {
                return false;
            }

            MemoryStream stored = new(copy, CipherKey.NonceBytes, message.Length - CipherKey.Overhead);
            using Stream plain = blob.PlainBytes == 0 ? stored : new ZstandardStream(stored, CompressionMode.Decompress);
            return BlobId.From(SHA256.HashData(plain)) == blob.Id;
        }
        catch (InvalidDataException)
        {
            return false;
        }
        finally
        {
            if (!blob.IsTree)
            {
                ArrayPool<byte>.Shared.Return(copy);
            }
        }
    }
}
