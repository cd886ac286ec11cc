using System.Collections;
using Colo.Backup.Restic;
using Colo.Backup.Sources;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Uploads;

/// <summary>A former backup, and the snapshot on the nodes that has its content.</summary>
internal sealed record Parent(BackupFile Backup, string SnapshotId);

/// <summary>Decides which blobs of a snapshot have to be read.</summary>
internal sealed class ReadPlan(Repository repository, BlobIndex index, SnapshotSource source)
{
    /// <summary>Each costs a connection. The newest is nearly always the one that the agent still has.</summary>
    private const int MaxParents = 16;

    /// <summary>Orders the parents: first those before the snapshot, each side with the closest first.</summary>
    /// <param name="named">The caller's choice. It is included even if another cluster has stored many backups since.</param>
    public static List<Parent> Closest(List<BackupFile> backups, Parent? named, SnapshotIdentity snapshot)
    {
        (bool IsLater, long Distance) Rank(Parent parent)
        {
            long age = snapshot.TimeUnixMilliseconds - parent.Backup.Stored.Snapshot.TimeUnixMilliseconds;
            return (age < 0, Math.Abs(age));
        }

        IEnumerable<Parent> closest =
            backups.Select(backup => new Parent(backup, backup.Stored.Snapshot.Id)).OrderBy(Rank).Take(MaxParents);
        return [.. (named is null ? closest : closest.Prepend(named)).OrderBy(Rank)];
    }

    /// <summary>Returns the missing blobs that contain data. The other missing ones are holes.</summary>
    public static async Task<BitArray> FindDataAsync(DiskContent content, SnapshotSource source, CancellationToken token)
    {
        BitArray data = new(content.Blobs.Length);
        for (int end = 0; Array.IndexOf(content.Blobs, BlobIndex.Missing, end) is >= 0 and int start;)
        {
            int count = content.Blobs.AsSpan(start).IndexOfAnyExcept(BlobIndex.Missing);
            end = count < 0 ? content.Blobs.Length : start + count;
            BlockRange missing = BlockRange.FromTo(content.Layout.RangeAt(start).Offset, content.Layout.RangeAt(end - 1).End);

            // Reading a piece costs no more than asking whether it is a hole.
            if (missing.Length == BlobLayout.PieceBytes)
            {
                Mark(missing);
                continue;
            }

            await source.ListDataAsync(missing, Mark, token);
        }

        return data;

        void Mark(BlockRange range)
        {
            foreach (int position in content.Layout.PositionsIn(range))
            {
                data[position] = true;
            }
        }
    }

    /// <summary>Copies the unchanged blobs from the first parent with which an agent can compare the snapshot.</summary>
    /// <param name="required">The layout of a backup that is being repaired.</param>
    /// <returns>Null if there is no such parent.</returns>
    public async Task<DiskContent?> TryInheritAsync(List<Parent> parents, BlobLayout? required, CancellationToken token)
    {
        foreach ((BackupFile backup, string snapshotId) in parents)
        {
            DirtyBitmap changes = new(source.SizeBytes, BlobLayout.PieceBytes);
            if (!await source.TryListChangesAsync(snapshotId, range => changes.Set(range), token))
            {
                continue;
            }

            try
            {
                DiskContent former = index.Recall(backup.Tree) ?? await DiskContent.LoadAsync(repository, index, backup, token);
                DiskContent content = new(index, required ?? former.Layout.After(changes));
                for (int position = 0; position < content.Blobs.Length; position++)
                {
                    BlockRange range = content.Layout.RangeAt(position);
                    content.Blobs[position] =
                        !changes.IsAnySet(range) && former.Layout.Find(range) is >= 0 and int same ? former.Blobs[same] : BlobIndex.Missing;
                }

                Gaps.Forget(content, backup.Stored);
                return content;
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                // A damaged backup must not prevent a new one.
            }
        }

        return null;
    }
}
