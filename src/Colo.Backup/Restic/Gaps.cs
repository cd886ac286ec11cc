using System.Globalization;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Restic;

/// <summary>The ranges of a backup that hold zeroes, because no copy of its snapshot could read them.</summary>
internal static class Gaps
{
    /// <summary>Each is a tag of the backup.</summary>
    private const int MaxRanges = 1000;

    /// <summary>If there are too many, it joins the closest ones. The ranges then also include data that the backup has.</summary>
    /// <returns>Null if there are none.</returns>
    public static BackupDamage? Describe(IEnumerable<BlockRange> unreadable)
    {
        List<BlockRange> ranges = BlockRange.Join(unreadable);
        IEnumerable<BlockRange> between = ranges.Zip(ranges.Skip(1), (left, right) => BlockRange.FromTo(left.End, right.Offset));
        ranges = BlockRange.Join([.. ranges, .. between.OrderBy(range => range.Length).Take(ranges.Count - MaxRanges)]);
        return ranges.Count == 0 ? null : new()
        {
            Cause = BackupException.Describe(new BackupException(
                FailureReason.UnreadableBlocks,
                $"the backup lacks {Name(ranges)}, which no copy of its snapshot could read. `restore --skip-damaged` returns the rest")),
            LostBytes = ranges.Sum(range => range.Length),
            Ranges = { ranges.Select(range => new LostRange { OffsetBytes = range.Offset, LengthBytes = range.Length }) },
        };
    }

    public static string Name(IEnumerable<BlockRange> ranges) =>
        UnreadableBlocks.Name(ranges.Select(range => (range.Offset, range.Length)));

    public static IEnumerable<BlockRange> Of(StoredBackup backup) => RangesOf(backup.Unreadable);

    /// <summary>True if the gaps are only a part of those of a former backup.</summary>
    public static bool AreFewer(BackupDamage? gaps, StoredBackup former) => (gaps?.LostBytes ?? 0) < former.Unreadable?.LostBytes
        && BlockRange.Join([.. RangesOf(gaps), .. Of(former)]).SequenceEqual(Of(former));

    /// <summary>Makes an upload read the blobs again that have a gap in this backup.</summary>
    public static void Forget(DiskContent content, StoredBackup backup)
    {
        foreach (int position in Of(backup).SelectMany(content.Layout.PositionsIn))
        {
            content.Blobs[position] = BlobIndex.Missing;
        }
    }

    public static string ToText(BlockRange range) => $"{range.Offset}+{range.Length}";

    /// <summary>A text that is no range within the disk stands for the whole disk.</summary>
    public static BlockRange Parse(string text, long sizeBytes) =>
        text.Split('+') is [var first, var second]
        && long.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out long offset)
        && long.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out long length)
        && length > 0 && length <= sizeBytes - offset
            ? new(offset, length)
            : new(0, sizeBytes);

    private static IEnumerable<BlockRange> RangesOf(BackupDamage? gaps) =>
        gaps?.Ranges.Select(range => new BlockRange(range.OffsetBytes, range.LengthBytes)) ?? [];
}
