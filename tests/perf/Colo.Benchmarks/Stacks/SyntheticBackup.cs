using System.Security.Cryptography;
using Colo.Backup.Restic;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Benchmarks.Stacks;

/// <summary>
/// Writes the index and the tree of a disk of distinct blobs. It has as many packs as a real one, but their blobs are empty. So a TiB
/// takes seconds, and cannot be restored.
/// </summary>
internal static class SyntheticBackup
{
    private const int PackBytes = 16 << 20, IndexPacks = 256, ParallelWrites = 32;

    /// <param name="dataBytes">The rest of the disk is zeroes.</param>
    /// <returns>The reference of the backup.</returns>
    public static async Task<string> WriteAsync(BackupServer server, UploadBackupRequest request, BlobLayout layout, long dataBytes)
    {
        CancellationToken token = CancellationToken.None;
        IObjectStore store = server.OpenStore();
        using IDisposable? owned = store as IDisposable;
        Repository repository =
            await new Repositories(store, new(server.PasswordFile, TimeProvider.System)).OpenOrCreateAsync(request.Repository, token);
        Task WriteIndexAsync(IEnumerable<Pack> packs) =>
            repository.WriteAsync(Repository.Indexes, repository.SealDocument(IndexFile.Write(packs)), token);

        DiskContent content = new(await BlobIndex.LoadAsync(repository, token), layout);
        Array.Fill(content.Blobs, content.Index.Reserve(DiskContent.Zeroes));
        await WriteIndexAsync([await WritePackAsync(repository, [DiskContent.Zeroes])]);
        await Parallel.ForEachAsync(
            layout.PositionsIn(new(0, dataBytes)).GroupBy(position => layout.RangeAt(position).Offset / PackBytes).Chunk(IndexPacks),
            async (groups, _) =>
            {
                List<Pack> packs = [];
                foreach (IEnumerable<int>[] batch in groups.Chunk(ParallelWrites))
                {
                    packs.AddRange(await Task.WhenAll(batch.Select(group => WritePackAsync(repository, [.. group.Select(Invent)]))));
                }

                await WriteIndexAsync(packs);
            });

        (ArraySegment<byte> bytes, PackedBlob tree) = content.ToPack(repository.Key, DateTimeOffset.UtcNow);
        await WriteIndexAsync([new(await repository.WriteAsync(Repository.Packs, bytes, token), [tree])]);
        return (await BackupFiles.WriteAsync(repository, content, new() { Snapshot = request.Snapshot, Tags = new() }, token))
            .Stored.Reference;

        BlobId Invent(int position)
        {
            BlobId id = BlobId.From(RandomNumberGenerator.GetBytes(BlobId.Bytes));
            content.Blobs[position] = content.Index.Reserve(id);
            return id;
        }
    }

    private static async Task<Pack> WritePackAsync(Repository repository, BlobId[] ids)
    {
        Pack pack =
            new(default, [.. ids.Select((id, i) => new PackedBlob(id, false, (uint)i * CipherKey.Overhead, CipherKey.Overhead, 1))]);
        byte[] bytes = RandomNumberGenerator.GetBytes((int)pack.LengthBytes);
        return pack with { Id = await repository.WriteAsync(Repository.Packs, bytes, CancellationToken.None) };
    }
}
