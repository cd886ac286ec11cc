namespace Colo.Contracts;

/// <summary>The words for blocks of a snapshot that none of its copies can read.</summary>
public static class UnreadableBlocks
{
    /// <summary>The reason of a condition, and of the damage of a backup.</summary>
    public const string Reason = nameof(UnreadableBlocks);

    public const string Remedy = "Use another snapshot, or copy the rest with `snapshot export` and `qemu-img convert --salvage`";

    private const int NamedRanges = 3;

    /// <param name="ranges">At least one.</param>
    public static string Name(IEnumerable<(long OffsetBytes, long LengthBytes)> ranges)
    {
        string[] first = [.. ranges.Take(NamedRanges + 1).Select(range => $"{range.OffsetBytes}+{range.LengthBytes}")];
        return $"the bytes {string.Join(", ", first.Take(NamedRanges))}{(first.Length > NamedRanges ? " and more" : "")} (OFFSET+LENGTH)";
    }
}
