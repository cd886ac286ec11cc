using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>Sums up ranges that are added in ascending order, and names the first ones.</summary>
internal sealed class RangeList
{
    /// <summary>So many fit into a message of the status.</summary>
    public const int MaxNamed = 16;

    private readonly List<BlockRange> named = [];

    public long Bytes { get; private set; }

    public void Add(BlockRange range)
    {
        Bytes += range.Length;
        if (named is [.., var last] && last.End == range.Offset)
        {
            named[^1] = BlockRange.FromTo(last.Offset, range.End);
        }
        else if (named.Count < MaxNamed)
        {
            named.Add(range);
        }
    }

    public override string ToString() =>
        $"{new ByteQuantity(Bytes).ToDisplayString()} (offset+length: {string.Join(", ", named.Select(r => $"{r.Offset}+{r.Length}"))}"
        + (named.Sum(range => range.Length) < Bytes ? ", and more)" : ")");
}
