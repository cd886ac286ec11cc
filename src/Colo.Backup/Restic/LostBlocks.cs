using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Restic;

internal static class LostBlocks
{
    /// <summary>Keeps a reply far below gRPC's limit.</summary>
    private const int MaxRanges = 10_000;

    /// <summary>Describes these blobs together with the backup's <see cref="Gaps"/>.</summary>
    /// <returns>Null if there are none.</returns>
    public static BackupDamage? Describe(StoredBackup backup, DiskContent content, IEnumerable<int> positions)
    {
        // A lost disk has millions of blobs, so they are joined as they come.
        List<BlockRange> blobs = [];
        foreach (BlockRange blob in positions.Select(content.Layout.RangeAt))
        {
            if (blobs is [.., var last] && last.End == blob.Offset)
            {
                blobs[^1] = BlockRange.FromTo(last.Offset, blob.End);
            }
            else
            {
                blobs.Add(blob);
            }
        }

        if (blobs.Count == 0)
        {
            return backup.Unreadable;
        }

        List<BlockRange> lost = BlockRange.Join([.. blobs, .. Gaps.Of(backup)]);
        BackupDamage damage = new()
        {
            LostBytes = lost.Sum(range => range.Length),
            Ranges = { lost.Take(MaxRanges).Select(range => new LostRange { OffsetBytes = range.Offset, LengthBytes = range.Length }) },
        };
        string cause = content.Index.Inventory.DescribeDamage().FirstOrDefault() is { } first ? $" ({first})" : "";
        damage.Cause =
            BackupException.Describe(BackupException.Damaged($"the backup has lost {new ByteQuantity(damage.LostBytes)}{cause}"));
        return damage;
    }
}
