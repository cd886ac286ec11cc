using Colo.Contracts;

namespace Colo.Backup.Restic;

internal static class LostBlocks
{
    /// <summary>Keeps a reply far below gRPC's limit.</summary>
    private const int MaxRanges = 10_000;

    /// <param name="positions">In ascending order.</param>
    /// <returns>Null if there are none.</returns>
    public static BackupDamage? Describe(DiskContent content, IEnumerable<int> positions)
    {
        BackupDamage damage = new();
        foreach (int position in positions)
        {
            (long offset, int length) = ((long)position * DiskContent.BlobBytes, content.LengthAt(position));
            damage.LostBytes += length;
            if (damage.Ranges is [.., LostRange last] && last.OffsetBytes + last.LengthBytes == offset)
            {
                last.LengthBytes += length;
            }
            else if (damage.Ranges.Count < MaxRanges)
            {
                damage.Ranges.Add(new LostRange { OffsetBytes = offset, LengthBytes = length });
            }
        }

        string cause = content.Index.Inventory.DescribeDamage().FirstOrDefault() is { } first ? $" ({first})" : "";
        damage.Cause =
            BackupException.Describe(BackupException.Damaged($"the backup has lost {new ByteQuantity(damage.LostBytes)}{cause}"));
        return damage.LostBytes > 0 ? damage : null;
    }
}
