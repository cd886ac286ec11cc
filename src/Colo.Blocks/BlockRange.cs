namespace Colo.Blocks;

/// <summary>The byte range [Offset, End) of a device.</summary>
public readonly record struct BlockRange
{
    public BlockRange(long offsetBytes, long lengthBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offsetBytes);
        ArgumentOutOfRangeException.ThrowIfNegative(lengthBytes);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(lengthBytes, long.MaxValue - offsetBytes);
        Offset = offsetBytes;
        Length = lengthBytes;
    }

    public long Offset { get; }

    public long Length { get; }

    /// <summary>Exclusive.</summary>
    public long End => Offset + Length;

    public bool IsEmpty => Length == 0;

    public static BlockRange FromTo(long offsetBytes, long endBytes) => new(offsetBytes, endBytes - offsetBytes);

    /// <summary>The same bytes in the fewest ranges, in disk order.</summary>
    public static List<BlockRange> Join(IEnumerable<BlockRange> ranges)
    {
        List<BlockRange> joined = [];
        foreach (BlockRange next in ranges.OrderBy(range => range.Offset))
        {
            if (joined is [.., var last] && last.End >= next.Offset)
            {
                joined[^1] = FromTo(last.Offset, Math.Max(last.End, next.End));
            }
            else
            {
                joined.Add(next);
            }
        }

        return joined;
    }

    public bool Overlaps(BlockRange other) => Offset < other.End && other.Offset < End;

    public bool Contains(BlockRange other) => Offset <= other.Offset && other.End <= End;

    /// <summary>The smallest range of whole grains that covers this one, clipped to <paramref name="deviceLengthBytes"/>.</summary>
    public BlockRange ExpandTo(int grainBytes, long deviceLengthBytes)
    {
        long start = Offset / grainBytes * grainBytes;
        long end = Math.Min((End + grainBytes - 1) / grainBytes * grainBytes, deviceLengthBytes);
        return FromTo(start, Math.Max(start, end));
    }

    /// <summary>The last piece may be shorter.</summary>
    public IEnumerable<BlockRange> Split(long pieceBytes)
    {
        for (long offset = Offset; offset < End; offset += pieceBytes)
        {
            yield return FromTo(offset, Math.Min(offset + pieceBytes, End));
        }
    }

    public override string ToString() => $"[{Offset}, {End})";
}
