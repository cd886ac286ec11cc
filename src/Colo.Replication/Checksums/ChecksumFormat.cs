using System.Buffers.Binary;
using System.Collections;
using Colo.Blocks;
using Colo.Linux;

namespace Colo.Replication;

/// <summary>The layout of disk.sums: a header page, and then the pages of entries. See README.md.</summary>
public static class ChecksumFormat
{
    public const int BlockBytes = Crc32C.BlockBytes;

    internal const int PageBytes = Crc32C.BlockBytes;

    /// <summary>The rest of a page is its own checksum.</summary>
    internal const int ContentBytes = PageBytes - sizeof(uint);

    /// <summary>The part of the disk whose entries are in one page.</summary>
    internal const long BytesPerPage = (long)ContentBytes / sizeof(uint) * BlockBytes;

    internal const long HeaderPage = -1;

    public static long FileBytes(long diskBytes) => OffsetOf(PagesOf(diskBytes));

    internal static long PagesOf(long diskBytes) => (diskBytes + BytesPerPage - 1) / BytesPerPage;

    internal static long OffsetOf(long page) => (page + 1) * PageBytes;

    /// <summary>The checksum covers the page's number, so that a page at the wrong place is detected.</summary>
    internal static void Seal(Span<byte> page, long number)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(page[ContentBytes..], (uint)number);
        BinaryPrimitives.WriteUInt32LittleEndian(page[ContentBytes..], Crc32C.OfBlock(page));
    }

    internal static bool IsSealed(Span<byte> page, long number)
    {
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(page[ContentBytes..]);
        Seal(page, number);
        return stored == BinaryPrimitives.ReadUInt32LittleEndian(page[ContentBytes..]);
    }
}

/// <summary>The entry of a block: 31 bits of checksum, and one bit that marks it as damaged.</summary>
internal readonly record struct BlockSum(uint Bits)
{
    public const uint DamagedBit = 1u << 31;

    public static readonly BlockSum OfZeroes = Of(new byte[ChecksumFormat.BlockBytes]);

    /// <summary>Any content is accepted.</summary>
    public static BlockSum None => default;

    /// <summary>Damaged on the copy that it came from. The right content is unknown.</summary>
    public static BlockSum Lost => new(DamagedBit);

    /// <summary>Damaged on this disk, and partly written since. So the right content is unknown.</summary>
    public static BlockSum Spoiled => new(DamagedBit | 1);

    public bool IsDamaged => Bits >= DamagedBit;

    public BlockSum Damaged => new(Bits | DamagedBit);

    /// <summary>The checksum of the right content.</summary>
    public BlockSum Expected => new(Bits & ~DamagedBit);

    public static BlockSum Of(ReadOnlySpan<byte> block) => new(Math.Max(Crc32C.OfBlock(block) & ~DamagedBit, Spoiled.Expected.Bits + 1));

    /// <summary>The generated method would print the properties of this type without end.</summary>
    public override string ToString() => $"{Bits:x8}";
}

/// <param name="Uncovered">The extents of an <see cref="ActivityLog"/> whose checksums may be missing or outdated.</param>
/// <param name="DamagedPages">An open reads these pages, so that the status names their blocks at once. The list may be incomplete.</param>
internal sealed record ChecksumHeader(long DiskBytes, long RepairedBlocks, IEnumerable<int> Uncovered, IEnumerable<long> DamagedPages)
{
    /// <summary>"COLOSUMS".</summary>
    private const ulong Magic = 0x534d55534f4c4f43;
    private const uint Version = 1;
    private const int BitmapAt = 64;
    private const int PagesAt = BitmapAt + (ActivityLog.MaxExtents / 8);
    private const int MaxPages = (ChecksumFormat.ContentBytes - PagesAt) / sizeof(uint);

    /// <summary>Changes whenever the journal forgets ranges. A journal counts only together with the header of its stamp.</summary>
    public long Stamp { get; init; }

    /// <summary>Some data has had no checksum since it was written, and has not been read for one yet.</summary>
    public bool HasGaps { get; init; }

    public IEnumerable<BlockRange> UncoveredRanges => ActivityLog.RangesOf(Uncovered, DiskBytes);

    public static ChecksumHeader? Parse(byte[] page)
    {
        if (!ChecksumFormat.IsSealed(page, ChecksumFormat.HeaderPage) || BinaryPrimitives.ReadUInt64LittleEndian(page) != Magic
            || BinaryPrimitives.ReadUInt32LittleEndian(page.AsSpan(8)) != Version)
        {
            return null;
        }

        BitArray bitmap = new(page[BitmapAt..PagesAt]);
        return new(
            BinaryPrimitives.ReadInt64LittleEndian(page.AsSpan(16)),
            BinaryPrimitives.ReadInt64LittleEndian(page.AsSpan(24)),
            Enumerable.Range(0, bitmap.Length).Where(bitmap.Get),
            Enumerable.Range(0, Math.Min(BinaryPrimitives.ReadInt32LittleEndian(page.AsSpan(12)), MaxPages))
                .Select(i => (long)BinaryPrimitives.ReadUInt32LittleEndian(page.AsSpan(PagesAt + (i * sizeof(uint))))))
        {
            Stamp = BinaryPrimitives.ReadInt64LittleEndian(page.AsSpan(32)),
            HasGaps = page[40] != 0,
        };
    }

    public static JournalOwner OwnerOf(long stamp) => new(FormattableString.Invariant($"checksums {stamp}"), default);

    public byte[] ToPage()
    {
        byte[] page = new byte[ChecksumFormat.PageBytes];
        long[] damaged = [.. DamagedPages.Take(MaxPages)];
        BinaryPrimitives.WriteUInt64LittleEndian(page, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(page.AsSpan(8), Version);
        BinaryPrimitives.WriteInt32LittleEndian(page.AsSpan(12), damaged.Length);
        BinaryPrimitives.WriteInt64LittleEndian(page.AsSpan(16), DiskBytes);
        BinaryPrimitives.WriteInt64LittleEndian(page.AsSpan(24), RepairedBlocks);
        BinaryPrimitives.WriteInt64LittleEndian(page.AsSpan(32), Stamp);
        page[40] = HasGaps ? (byte)1 : (byte)0;
        foreach (int extent in Uncovered)
        {
            page[BitmapAt + (extent / 8)] |= (byte)(1 << (extent % 8));
        }

        for (int i = 0; i < damaged.Length; i++)
        {
            BinaryPrimitives.WriteUInt32LittleEndian(page.AsSpan(PagesAt + (i * sizeof(uint))), (uint)damaged[i]);
        }

        ChecksumFormat.Seal(page, ChecksumFormat.HeaderPage);
        return page;
    }
}
