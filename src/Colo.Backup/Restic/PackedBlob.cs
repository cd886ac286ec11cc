using System.Buffers.Binary;
using System.Runtime.InteropServices;

namespace Colo.Backup.Restic;

/// <summary>A blob's entry in the header of its pack, and in an index file.</summary>
/// <param name="PlainBytes">0 if the blob is not compressed.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct PackedBlob(BlobId Id, bool IsTree, uint Offset, int StoredBytes, uint PlainBytes)
{
    private const int MaxEntryBytes = 9 + BlobId.Bytes;
    private const byte TreeBit = 1, CompressedBit = 2;

    public int EntryBytes => MaxEntryBytes - (PlainBytes == 0 ? sizeof(uint) : 0);

    /// <summary>For compressed blobs.</summary>
    public static int HeaderBytes(int blobs) => (blobs * MaxEntryBytes) + CipherKey.Overhead + sizeof(int);

    /// <summary>Writes what follows the blobs of a pack.</summary>
    public static void WriteHeader(IReadOnlyList<PackedBlob> blobs, CipherKey key, Span<byte> destination)
    {
        Span<byte> header = destination[..(blobs.Sum(blob => blob.EntryBytes) + CipherKey.Overhead)], entry = CipherKey.TextOf(header);
        foreach (PackedBlob blob in blobs)
        {
            entry[0] = (byte)((blob.IsTree ? TreeBit : 0) | (blob.PlainBytes == 0 ? 0 : CompressedBit));
            BinaryPrimitives.WriteInt32LittleEndian(entry[1..], blob.StoredBytes);

            // The ID replaces this field if the blob is not compressed.
            BinaryPrimitives.WriteUInt32LittleEndian(entry[5..], blob.PlainBytes);
            blob.Id.CopyTo(entry[(blob.EntryBytes - BlobId.Bytes)..]);
            entry = entry[blob.EntryBytes..];
        }

        key.Seal(header);
        BinaryPrimitives.WriteInt32LittleEndian(destination[header.Length..], header.Length);
    }

    public static List<PackedBlob>? TryParseHeader(ReadOnlySpan<byte> entries)
    {
        List<PackedBlob> blobs = [];
        for (long offset = 0; !entries.IsEmpty; offset += blobs[^1].StoredBytes)
        {
            bool isCompressed = (entries[0] & CompressedBit) != 0;
            int length = MaxEntryBytes - (isCompressed ? 0 : sizeof(uint));
            int storedBytes = entries.Length < length ? 0 : BinaryPrimitives.ReadInt32LittleEndian(entries[1..]);
            if (entries[0] > (TreeBit | CompressedBit) || storedBytes < CipherKey.Overhead || offset + storedBytes > Array.MaxLength)
            {
                return null;
            }

            uint plainBytes = isCompressed ? BinaryPrimitives.ReadUInt32LittleEndian(entries[5..]) : 0;
            BlobId id = BlobId.From(entries[(length - BlobId.Bytes)..]);
            blobs.Add(new(id, (entries[0] & TreeBit) != 0, (uint)offset, storedBytes, plainBytes));
            entries = entries[length..];
        }

        return blobs;
    }
}

internal sealed record Pack(BlobId Id, List<PackedBlob> Blobs)
{
    public long LengthBytes => Blobs.Sum(blob => (long)blob.StoredBytes + blob.EntryBytes) + PackedBlob.HeaderBytes(0);
}
