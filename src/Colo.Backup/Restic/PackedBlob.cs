using System.Buffers.Binary;
using System.Runtime.InteropServices;

namespace Colo.Backup.Restic;

/// <summary>A blob's entry in the header of its pack, and in an index file.</summary>
/// <param name="PlainBytes">0 if the blob is not compressed.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct PackedBlob(BlobId Id, bool IsTree, uint Offset, int StoredBytes, uint PlainBytes)
{
    private const int EntryBytes = 9 + BlobId.Bytes;
    private const byte CompressedData = 2, CompressedTree = 3;

    public static int HeaderBytes(int blobs) => (blobs * EntryBytes) + CipherKey.Overhead + sizeof(int);

    /// <summary>Writes what follows the blobs of a pack. All of them must be compressed.</summary>
    public static void WriteHeader(IReadOnlyList<PackedBlob> blobs, CipherKey key, Span<byte> destination)
    {
        Span<byte> header = destination[..(HeaderBytes(blobs.Count) - sizeof(int))];
        for (int i = 0; i < blobs.Count; i++)
        {
            Span<byte> entry = CipherKey.TextOf(header)[(i * EntryBytes)..];
            entry[0] = blobs[i].IsTree ? CompressedTree : CompressedData;
            BinaryPrimitives.WriteInt32LittleEndian(entry[1..], blobs[i].StoredBytes);
            BinaryPrimitives.WriteUInt32LittleEndian(entry[5..], blobs[i].PlainBytes);
            blobs[i].Id.CopyTo(entry[9..]);
        }

        key.Seal(header);
        BinaryPrimitives.WriteInt32LittleEndian(destination[header.Length..], header.Length);
    }
}

internal sealed record Pack(BlobId Id, List<PackedBlob> Blobs);
