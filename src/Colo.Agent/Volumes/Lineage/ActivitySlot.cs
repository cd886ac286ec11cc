using System.Buffers.Binary;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>One of the two slots of the activity log in lineage.map.</summary>
/// <remarks>
/// The layout, little-endian: magic, sequence, the content's length in words of 4 bytes, CRC-32C of these and the content, content, stamp.
/// The magic says whether the content is a list or an <see cref="ExtentBitmap"/>. The stamp is the complement of the sequence.
/// </remarks>
/// <param name="Extents">Null if the content does not fit the disk.</param>
internal sealed record ActivitySlot(long Sequence, IReadOnlyList<int>? Extents, bool HasStamp)
{
    public const int Bytes = 8192;

    private const ulong ListMagic = 0x5654434f4c4f4343;
    private const ulong BitmapMagic = 0x535449424f4c4f43;
    private const int ChecksumAt = 20;
    private const int HeaderBytes = 24;
    private const int StampBytes = sizeof(long);

    public static byte[] Write(long sequence, int[] listed)
    {
        byte[] content = new byte[listed.Length * sizeof(int)];
        for (int i = 0; i < listed.Length; i++)
        {
            BinaryPrimitives.WriteInt32LittleEndian(content.AsSpan(i * sizeof(int)), listed[i]);
        }

        return Write(ListMagic, sequence, content);
    }

    public static byte[] Write(long sequence, ExtentBitmap bitmap)
    {
        byte[] content = [.. new byte[sizeof(long)], .. bitmap.Bits];
        BinaryPrimitives.WriteInt64LittleEndian(content, bitmap.ExtentBytes);
        return Write(BitmapMagic, sequence, content);
    }

    /// <summary>Null if both slots are damaged.</summary>
    public static ActivitySlot? NewestOf(ReadOnlySpan<byte> slots, long diskBytes) =>
        new[] { Read(slots[..Bytes], diskBytes), Read(slots[Bytes..], diskBytes) }.OfType<ActivitySlot>().MaxBy(slot => slot.Sequence);

    private static byte[] Write(ulong magic, long sequence, byte[] content)
    {
        byte[] slot = new byte[HeaderBytes + content.Length + StampBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(slot, magic);
        BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(8), sequence);
        BinaryPrimitives.WriteInt32LittleEndian(slot.AsSpan(16), content.Length / sizeof(int));
        BinaryPrimitives.WriteUInt32LittleEndian(slot.AsSpan(ChecksumAt), Crc32C.Of(slot.AsSpan(..ChecksumAt), content));
        content.CopyTo(slot, HeaderBytes);
        BinaryPrimitives.WriteInt64LittleEndian(slot.AsSpan(^StampBytes), ~sequence);
        return slot;
    }

    private static ActivitySlot? Read(ReadOnlySpan<byte> slot, long diskBytes)
    {
        ulong magic = BinaryPrimitives.ReadUInt64LittleEndian(slot);
        long sequence = BinaryPrimitives.ReadInt64LittleEndian(slot[8..]);
        int words = BinaryPrimitives.ReadInt32LittleEndian(slot[16..]);
        const int BitmapWords = (sizeof(long) + ExtentBitmap.BitBytes) / sizeof(int);
        if ((magic, words) is not ((ListMagic, >= 0 and <= ExtentBitmap.MaxListed) or (BitmapMagic, BitmapWords)))
        {
            return null;
        }

        byte[] content = slot.Slice(HeaderBytes, words * sizeof(int)).ToArray();
        if (Crc32C.Of(slot[..ChecksumAt], content) != BinaryPrimitives.ReadUInt32LittleEndian(slot[ChecksumAt..]))
        {
            return null;
        }

        IReadOnlyList<int>? extents = magic == BitmapMagic
            ? new ExtentBitmap(BinaryPrimitives.ReadInt64LittleEndian(content), content[sizeof(long)..]).ExtentsOf(diskBytes)
            : ExtentBitmap.FromListed([.. content.Chunk(sizeof(int)).Select(w => BinaryPrimitives.ReadInt32LittleEndian(w))], diskBytes);
        return new(sequence, extents, BinaryPrimitives.ReadInt64LittleEndian(slot[(HeaderBytes + content.Length)..]) == ~sequence);
    }
}
