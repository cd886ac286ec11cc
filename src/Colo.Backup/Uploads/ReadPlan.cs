using System.Collections;
using Colo.Backup.Restic;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Uploads;

/// <summary>Decides which blobs of a snapshot have to be read.</summary>
internal static class ReadPlan
{
    /// <summary>Each costs a connection. The newest is nearly always the one that the agent still has.</summary>
    private const int MaxBases = 16;

    /// <summary>Copies the unchanged blobs from the closest former backup with which an agent can compare the snapshot.</summary>
    public static async Task InheritAsync(
        DiskContent content,
        Repository repository,
        IEnumerable<BackupFile> bases,
        SnapshotSource source,
        CancellationToken token)
    {
        foreach (BackupFile backup in bases.Take(MaxBases))
        {
            BitArray changed = new(content.Blobs.Length);
            if (!await source.TryListChangesAsync(backup.Stored.Snapshot.Id, range => Mark(changed, range), token))
            {
                continue;
            }

            try
            {
                DiskContent former = await DiskContent.LoadAsync(repository, content.Index, backup, token);
                for (int position = 0; position < Math.Min(former.Blobs.Length, content.Blobs.Length); position++)
                {
                    bool isSame = !changed[position] && former.LengthAt(position) == content.LengthAt(position);
                    content.Blobs[position] = isSame ? former.Blobs[position] : BlobIndex.Missing;
                }

                Gaps.Forget(content, backup.Stored);
                return;
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                // A damaged backup must not prevent a new one.
            }
        }
    }

    /// <summary>Orders the backups, which are sorted by time: first those before the snapshot, each side with the closest first.</summary>
    public static IEnumerable<BackupFile> Closest(List<BackupFile> backups, SnapshotIdentity snapshot)
    {
        int before = backups.Count(backup => backup.Stored.Snapshot.TimeUnixMilliseconds <= snapshot.TimeUnixMilliseconds);
        return backups.Take(before).Reverse().Concat(backups.Skip(before));
    }

    /// <summary>Returns the missing blobs that contain data. The other missing ones are holes.</summary>
    public static async Task<BitArray> FindDataAsync(DiskContent content, SnapshotSource source, CancellationToken token)
    {
        BitArray data = new(content.Blobs.Length);
        for (int end = 0; Array.IndexOf(content.Blobs, BlobIndex.Missing, end) is >= 0 and int start;)
        {
            int count = content.Blobs.AsSpan(start).IndexOfAnyExcept(BlobIndex.Missing);
            end = count < 0 ? content.Blobs.Length : start + count;
            long endBytes = Math.Min((long)end * DiskContent.BlobBytes, content.SizeBytes);
            for (long at = (long)start * DiskContent.BlobBytes; at < endBytes;)
            {
                List<BlockExtent> extents = await source.GetExtentsAsync(BlockRange.FromTo(at, endBytes), token);
                extents.FindAll(extent => !extent.Kind.HasFlag(ExtentKind.Zero)).ForEach(extent => Mark(data, extent.Range));
                at = extents[^1].Range.End;
            }
        }

        return data;
    }

    private static void Mark(BitArray blobs, BlockRange range)
    {
        for (long position = range.Offset / DiskContent.BlobBytes; position * DiskContent.BlobBytes < range.End; position++)
        {
            blobs[(int)position] = true;
        }
    }
}
