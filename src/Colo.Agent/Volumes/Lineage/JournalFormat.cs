using System.Buffers.Binary;
using System.Numerics;
using System.Security.Cryptography;
using System.Text;
using Colo.Blocks;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The bytes of a journal: the SHA-256 of its format and its owner, the ranges, and a seal. A range is its offset and its length. The seal
/// is the complement of the number of ranges, and their CRC-32C. Each of these numbers has 8 little-endian bytes.
/// </summary>
/// <remarks>A new range overwrites the seal, and the same write adds the next one. So no shorter part of the file is valid.</remarks>
internal sealed class JournalFormat
{
    public const int AppendBytes = 2 * EntryBytes;

    private const int Version = 2;
    private const int HeaderBytes = SHA256.HashSizeInBytes;
    private const int EntryBytes = 16;

    private long count;
    private uint checksum;

    public static int LengthOf(int ranges) => HeaderBytes + ((ranges + 1) * EntryBytes);

    /// <summary>Returns null unless the content is a whole journal of this owner.</summary>
    public static BlockRange[]? Parse(JournalOwner owner, ReadOnlySpan<byte> content)
    {
        BlockRange[] ranges = new BlockRange[Math.Max(content.Length - LengthOf(0), 0) / EntryBytes];
        for (int i = 0; i < ranges.Length; i++)
        {
            ReadOnlySpan<byte> entry = content[(HeaderBytes + (i * EntryBytes))..];
            long offset = BinaryPrimitives.ReadInt64LittleEndian(entry);
            long length = BinaryPrimitives.ReadInt64LittleEndian(entry[sizeof(long)..]);
            if (offset < 0 || length < 0 || length > long.MaxValue - offset)
            {
                return null;
            }

            ranges[i] = new(offset, length);
        }

        byte[] whole = new byte[LengthOf(ranges.Length)];
        new JournalFormat().Begin(owner, ranges, whole);
        return content.SequenceEqual(whole) ? ranges : null;
    }

    /// <summary>Formats a new journal of <see cref="LengthOf"/> bytes.</summary>
    public void Begin(JournalOwner owner, ReadOnlySpan<BlockRange> ranges, Span<byte> content)
    {
        (count, checksum) = (0, 0);
        SHA256.HashData(Encoding.UTF8.GetBytes($"lineage.journal {Version} {owner.Generation} {owner.Life}"), content);
        Format(~count, checksum, content[HeaderBytes..]);
        for (int i = 0; i < ranges.Length; i++)
        {
            Append(ranges[i], content[(HeaderBytes + (i * EntryBytes))..]);
        }
    }

    /// <summary>Formats <see cref="AppendBytes"/> bytes, and returns their offset in the journal.</summary>
    public long Append(BlockRange range, Span<byte> content)
    {
        long offsetBytes = HeaderBytes + (count++ * EntryBytes);
        checksum = BitOperations.Crc32C(BitOperations.Crc32C(checksum, (ulong)range.Offset), (ulong)range.Length);
        Format(range.Offset, range.Length, content);
        Format(~count, checksum, content[EntryBytes..]);
        return offsetBytes;
    }

    private static void Format(long first, long second, Span<byte> entry)
    {
        BinaryPrimitives.WriteInt64LittleEndian(entry, first);
        BinaryPrimitives.WriteInt64LittleEndian(entry[sizeof(long)..], second);
    }
}
