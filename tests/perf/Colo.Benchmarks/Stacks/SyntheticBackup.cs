using System.Security.Cryptography;
using Colo.Backup.Restic;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Benchmarks.Stacks;

/// <summary>Writes the index and the tree of a full disk of distinct blobs. Its packs are sparse files, so a TiB takes seconds.</summary>
internal static class SyntheticBackup
{
    private const int PackBlobs = 32, IndexPacks = 256;

    public static async Task WriteAsync(BackupServer server, UploadBackupRequest request)
    {
        CancellationToken token = CancellationToken.None;
        Repository repository = await new Repositories(new DirectoryStore(server.Target), new(server.PasswordFile, TimeProvider.System))
            .OpenOrCreateAsync(request.Repository, token);
        Task WriteIndexAsync(IEnumerable<Pack> packs) =>
            repository.WriteAsync(Repository.Indexes, repository.SealDocument(IndexFile.Write(packs)), token);

        DiskContent content = new(await BlobIndex.LoadAsync(repository, token), new(request.Snapshot.SizeBytes, []));
        foreach (int[][] packs in Enumerable.Range(0, content.Blobs.Length).Chunk(PackBlobs).Chunk(IndexPacks))
        {
            await WriteIndexAsync(packs.Select(positions => AddPack(Path.Combine(server.Target, request.Repository), content, positions)));
        }

        (ArraySegment<byte> bytes, PackedBlob tree) = content.ToPack(repository.Key, DateTimeOffset.UtcNow);
        await WriteIndexAsync([new(await repository.WriteAsync(Repository.Packs, bytes, token), [tree])]);
        await BackupFiles.WriteAsync(repository, content, new() { Snapshot = request.Snapshot, Tags = new() }, token);
    }

    private static Pack AddPack(string repository, DiskContent content, int[] positions)
    {
        Pack pack = new(RandomId(), []);
        foreach (int position in positions)
        {
            pack.Blobs.Add(new(
                RandomId(), IsTree: false, (uint)pack.Blobs.Count * BlobLayout.BlockBytes, BlobLayout.BlockBytes, BlobLayout.BlockBytes));
            content.Blobs[position] = content.Index.Reserve(pack.Blobs[^1].Id);
        }

        string name = pack.Id.ToString();
        using FileStream file =
            File.Create(Path.Combine(Directory.CreateDirectory($"{repository}/{Repository.Packs}/{name[..2]}").FullName, name));
        file.SetLength((PackBlobs * BlobLayout.BlockBytes) + PackedBlob.HeaderBytes(PackBlobs));
        return pack;
    }

    private static BlobId RandomId() => BlobId.From(RandomNumberGenerator.GetBytes(BlobId.Bytes));
}
