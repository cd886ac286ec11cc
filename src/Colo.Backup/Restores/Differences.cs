using System.Buffers;
using Colo.Backup.Restic;
using Colo.Backup.Sources;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Backup.Restores;

/// <summary>Finds the blobs in which a backup may differ from a <see cref="BackupBase"/>. Past its end, a base counts as zeroes.</summary>
internal sealed class Differences(Repositories repositories, BackupFiles files, AgentConnections agents, TimeProvider time)
{
    private const int ParallelReads = 8;

    /// <param name="latest">Returns the caller's last request, whose sources may have changed.</param>
    public async Task<DirtyBitmap> FindAsync(BackupReader reader, Func<OpenBackupRequest> latest, CancellationToken token)
    {
        if (await TryLoadBaseAsync(reader, latest(), token) is { } former)
        {
            return Compare(reader.Content, former);
        }

        await using SnapshotSource source = new(agents, () => latest().Base.Sources, time);
        await source.OpenAsync(sizeBytes: 0, token);
        return await CompareAsync(reader.Content, source, token);
    }

    private static DirtyBitmap Compare(DiskContent content, DiskContent former)
    {
        DirtyBitmap differences = new(content.SizeBytes, BlobLayout.PieceBytes);
        for (int position = 0; position < content.Blobs.Length; position++)
        {
            BlockRange range = content.Layout.RangeAt(position);
            bool isSame = former.Layout.Find(range) is >= 0 and int same
                ? content.IdAt(position) is { } id && id == former.IdAt(same)
                : content.IsZero(position) && former.Layout.PositionsIn(range).All(former.IsZero);
            _ = isSame ? 0 : differences.Set(range);
        }

        return differences;
    }

    private static async Task<DirtyBitmap> CompareAsync(DiskContent content, SnapshotSource source, CancellationToken token)
    {
        DirtyBitmap differences = new(content.SizeBytes, BlobLayout.PieceBytes), data = new(content.SizeBytes, BlobLayout.PieceBytes);
        await source.ListDataAsync(new(0, Math.Min(content.SizeBytes, source.SizeBytes)), range => data.Set(range), token);
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = ParallelReads, CancellationToken = token };
        await Parallel.ForAsync(0, content.Blobs.Length, parallel, async (position, reading) =>
        {
            BlockRange range = content.Layout.RangeAt(position);
            bool isSame =
                data.IsAnySet(range) ? await HashAsync(source, range, reading) == content.IdAt(position) : content.IsZero(position);
            _ = isSame ? 0 : differences.Set(range);
        });

        // They were hashed as zeroes.
        foreach (int position in source.Unreadable.SelectMany(content.Layout.PositionsIn))
        {
            differences.Set(content.Layout.RangeAt(position));
        }

        return differences;
    }

    private static async Task<BlobId> HashAsync(SnapshotSource source, BlockRange range, CancellationToken token)
    {
        byte[] bytes = ArrayPool<byte>.Shared.Rent((int)range.Length);
        try
        {
            int length = (int)Math.Min(range.Length, source.SizeBytes - range.Offset);
            await source.ReadAsync(range.Offset, bytes.AsMemory(0, length), token);
            bytes.AsSpan(length..(int)range.Length).Clear();
            return BlobId.Of(bytes.AsSpan(0, (int)range.Length));
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(bytes);
        }
    }

    /// <returns>Null if the backup is gone, damaged or another namespace's, or has gaps.</returns>
    private async Task<DiskContent?> TryLoadBaseAsync(BackupReader reader, OpenBackupRequest request, CancellationToken token)
    {
        if (BackupReference.TryParse(request.Base.Reference) is not { } reference)
        {
            return null;
        }

        try
        {
            bool isBeside = reference.Repository == reader.Repository.Path;
            if ((isBeside ? reader.Repository : await repositories.TryOpenAsync(reference.Repository, token)) is not { } repository
                || await files.TryRecallAsync(repository, reference.Name, token) is not { Stored.Unreadable: null } backup
                || !backup.Stored.BelongsTo(request.Namespace))
            {
                return null;
            }

            BlobIndex index = isBeside ? reader.Content.Index : await BlobIndex.LoadAsync(repository, token);
            return index.Recall(backup.Tree) ?? await DiskContent.LoadAsync(repository, index, backup, token);
        }
        catch (BackupException e) when (e.Reason != FailureReason.StoreUnavailable)
        {
            return null;
        }
    }
}
