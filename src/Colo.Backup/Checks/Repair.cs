using System.Collections.Concurrent;
using Colo.Backup.Restic;

namespace Colo.Backup.Checks;

/// <summary>
/// Makes the index list exactly the intact blobs, as `restic repair index` and `repair packs` do. The next upload then stores the others
/// again. It deletes no pack and changes no backup, so it can be interrupted, and a store's wrong answer loses nothing.
/// </summary>
/// <param name="index">Receives the blobs that the repair lists.</param>
internal sealed class Repair(Repository repository, RepositoryLock held, BlobIndex index)
{
    private readonly Inventory inventory = index.Inventory;
    private readonly ConcurrentBag<Pack> added = [];
    private readonly ConcurrentBag<BlobId> dropped = [], cleared = [];

    public bool IsNeeded => inventory.HasDamage || inventory.Unlisted.Any(pack => !inventory.Noted.Contains(pack));

    public async Task RunAsync(CancellationToken token)
    {
        if (inventory.IsMixed)
        {
            throw BackupException.Mixed(repository.Path);
        }

        await (inventory.HasDamage ? repository.RequireDeletionAsync(token) : Task.CompletedTask);

        // The sound packs come first, so that their blobs are not salvaged again from a damaged one.
        ILookup<bool, BlobId> unlisted = inventory.Unlisted.ToLookup(inventory.Noted.Contains);
        await Parallel.ForEachAsync(unlisted[false], Repository.InParallel(token), ExamineAsync);
        await Parallel.ForEachAsync(unlisted[true].Concat(inventory.Suspects.Keys), Repository.InParallel(token), ExamineAsync);
        await IndexRewrite.ReplaceAsync(repository, held, inventory.FilesWithSuspects, added, dropped, token);
        foreach (string name in inventory.DamagedFiles.Select(file => file.Name))
        {
            await repository.DeleteAsync(Repository.Indexes, name, token);
        }

        foreach (BlobId pack in inventory.Noted.Where(pack => !inventory.Lengths.ContainsKey(pack)).Concat(cleared))
        {
            await repository.Notes.RemoveAsync(repository, pack, token);
        }
    }

    private static int ZeroBytesOf(PackedBlob blob) =>
        blob.Id == DiskContent.Zeroes ? BlobLayout.BlockBytes : blob.Id == DiskContent.ZeroPiece ? BlobLayout.PieceBytes : 0;

    private async ValueTask ExamineAsync(BlobId id, CancellationToken token)
    {
        (Pack? pack, PackContent? content) = await index.ExamineAsync(repository, id, token);
        if (pack is not null && content is null or { IsWhole: true })
        {
            List(pack);
            if (inventory.Noted.Contains(id))
            {
                cleared.Add(id);
            }

            return;
        }

        // The note keeps a later repair from listing the pack again. A missing one gets none, because it may be put back.
        await (inventory.Lengths.ContainsKey(id) ? repository.Notes.SaveAsync(repository, id, token) : Task.CompletedTask);
        await (pack is null ? Task.CompletedTask : SalvageAsync(pack, content!, token));
        dropped.Add(id);
    }

    /// <summary>Copies the intact blobs into a new pack.</summary>
    private async Task SalvageAsync(Pack pack, PackContent content, CancellationToken token)
    {
        using MemoryStream bytes = new();
        List<PackedBlob> blobs = [];
        foreach (PackedBlob blob in content.Intact.Where(blob => ZeroBytesOf(blob) == 0 && !index.Has(blob)))
        {
            Append(blob, content.Bytes.AsSpan((int)blob.Offset, blob.StoredBytes));
        }

        // All holes of all backups depend on these blobs, and their content is known.
        foreach (PackedBlob blob in pack.Blobs.Where(blob => ZeroBytesOf(blob) > 0 && !index.Has(blob)))
        {
            byte[] zeroes = new byte[ZeroBytesOf(blob)];
            Append(blob with { PlainBytes = (uint)zeroes.Length }, repository.Key.SealCopy(Zstd.Compress(zeroes)));
        }

        if (blobs.Count > 0)
        {
            bytes.SetLength(new Pack(default, blobs).LengthBytes);
            PackedBlob.WriteHeader(blobs, repository.Key, bytes.GetBuffer().AsSpan((int)bytes.Position));
            List(new(await repository.WriteAsync(Repository.Packs, new(bytes.GetBuffer(), 0, (int)bytes.Length), token), blobs));
        }

        void Append(PackedBlob blob, ReadOnlySpan<byte> message)
        {
            blobs.Add(blob with { Offset = (uint)bytes.Position, StoredBytes = message.Length });
            bytes.Write(message);
        }
    }

    private void List(Pack pack)
    {
        added.Add(pack);
        index.Add(pack);
    }
}
