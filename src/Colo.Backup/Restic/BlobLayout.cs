using System.Globalization;
using Colo.Blocks;

namespace Colo.Backup.Restic;

/// <summary>
/// Cuts a disk into blobs, which are numbered by their position. A block of 512 KiB is one blob, or is split into 16 pieces.
/// </summary>
/// <remarks>
/// A small write to a split block uploads only its piece. But each backup lists all blobs, which costs about 500 bytes for each split
/// block. So a split pays if one in a thousand backups finds a change in that block.
/// </remarks>
internal sealed class BlobLayout
{
    /// <summary>`restic restore --sparse` recognizes a blob of zeroes only at this size.</summary>
    public const int BlockBytes = 512 << 10;

    /// <summary>A write of 4 KiB costs 8 times its size. Smaller pieces would add more to a large tree than they save.</summary>
    public const int PieceBytes = 32 << 10;

    /// <summary>32 GiB, whose pieces take 36 MiB in each backup's tree, and 60 MiB in the index.</summary>
    public const int MaxSplit = 1 << 16;

    private const int Pieces = BlockBytes / PieceBytes;

    /// <summary>Each backup joins one of this many split blocks, so that the tree shrinks when the writes have moved elsewhere.</summary>
    private const int SplitPerJoin = 4096;

    /// <summary>At <see cref="MaxSplit"/>, a backup joins one block for this many that it cannot split.</summary>
    private const int DeniedPerJoin = 8;

    /// <summary>The numbers of the split blocks in ascending order, and the position of each one's first piece.</summary>
    private readonly int[] split, firsts;

    public BlobLayout(long sizeBytes, int[] split)
    {
        (SizeBytes, this.split) = (sizeBytes, split);
        firsts = [.. split.Select((block, before) => block + (before * (Pieces - 1)))];
        Count = (int)((sizeBytes + BlockBytes - 1) / BlockBytes) + (split.Length * (Pieces - 1));
    }

    public long SizeBytes { get; }

    public int Count { get; }

    public bool HasSplit => split.Length > 0;

    /// <summary>Reads the result of <see cref="ToText"/>.</summary>
    /// <exception cref="FormatException">The text does not fit a disk of this size.</exception>
    public static BlobLayout Parse(ReadOnlySpan<char> text, long sizeBytes)
    {
        List<int> split = [];
        long next = 0;
        if (!text.IsEmpty)
        {
            foreach (Range item in text.Split(','))
            {
                next += int.TryParse(text[item], NumberStyles.None, CultureInfo.InvariantCulture, out int whole) ? whole + 1L : sizeBytes;
                split.Add(next <= sizeBytes / BlockBytes && split.Count < MaxSplit
                    ? (int)next - 1
                    : throw new FormatException("its split blocks do not match the size"));
            }
        }

        return new(sizeBytes, [.. split]);
    }

    /// <summary>For each split block, the number of whole blocks since the former one, separated by commas.</summary>
    public string ToText() => string.Join(',', split.Select((block, i) => block - (i == 0 ? 0 : split[i - 1] + 1)));

    public int PositionAt(long offsetBytes)
    {
        int block = (int)(offsetBytes / BlockBytes), found = split.AsSpan().BinarySearch(block);
        return found >= 0 ? firsts[found] + (int)(offsetBytes % BlockBytes / PieceBytes) : block + (~found * (Pieces - 1));
    }

    /// <summary>The blobs that overlap the range. It may reach past the disk.</summary>
    public IEnumerable<int> PositionsIn(BlockRange range) => range.IsEmpty || range.Offset >= SizeBytes
        ? []
        : Enumerable.Range(PositionAt(range.Offset), PositionAt(Math.Min(range.End, SizeBytes) - 1) - PositionAt(range.Offset) + 1);

    public BlockRange RangeAt(int position)
    {
        int found = firsts.AsSpan().BinarySearch(position), last = found >= 0 ? found : ~found - 1;
        if (last >= 0 && position - firsts[last] < Pieces)
        {
            return new(((long)split[last] * BlockBytes) + ((position - firsts[last]) * PieceBytes), PieceBytes);
        }

        long offset = (long)(position - ((last + 1) * (Pieces - 1))) * BlockBytes;
        return new(offset, Math.Min(BlockBytes, SizeBytes - offset));
    }

    public int LengthAt(int position) => (int)RangeAt(position).Length;

    /// <returns>The position of the blob that has exactly this range, or -1.</returns>
    public int Find(BlockRange range) =>
        range.Offset < SizeBytes && PositionAt(range.Offset) is int position && RangeAt(position) == range ? position : -1;

    public BlobLayout Resize(long sizeBytes) => new(sizeBytes, Array.FindAll(split, block => block < sizeBytes / BlockBytes));

    /// <summary>The layout of the next backup. It splits a block if at most half has changed, and joins it if all has.</summary>
    /// <param name="changes">Has the size of the next backup, and grains of <see cref="PieceBytes"/>.</param>
    public BlobLayout After(DirtyBitmap changes)
    {
        byte[] changed = new byte[changes.LengthBytes / BlockBytes];
        foreach (BlockRange piece in changes.SetRanges().SelectMany(range => range.Split(PieceBytes))
            .TakeWhile(piece => piece.Offset / BlockBytes < changed.Length))
        {
            changed[piece.Offset / BlockBytes]++;
        }

        HashSet<int> kept = [.. split.Where(block => block < changed.Length && changed[block] < Pieces)];
        int[] sparse =
            [.. Enumerable.Range(0, changed.Length).Where(block => changed[block] is > 0 and <= Pieces / 2 && !kept.Contains(block))];

        // A random choice needs no stored history, and rarely hits the same busy block twice.
        int joins = (kept.Count / SplitPerJoin) + (Math.Max(0, kept.Count + sparse.Length - MaxSplit) / DeniedPerJoin);
        kept.ExceptWith([.. kept.Where(block => changed[block] == 0).Shuffle().Take(joins)]);
        return new(changes.LengthBytes, [.. kept.Concat(sparse.Take(MaxSplit - kept.Count)).Order()]);
    }
}
