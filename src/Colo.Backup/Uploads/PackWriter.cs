using Colo.Backup.Restic;

namespace Colo.Backup.Uploads;

/// <summary>Collects blobs in packs, uploads several packs at a time, and lists them in index files. Not thread-safe.</summary>
internal sealed class PackWriter(Repository repository, RepositoryLock held, UploadProgress progress, TimeProvider time)
{
    /// <summary>restic's default.</summary>
    private const int PackBytes = 16 << 20;

    /// <summary>Limits the header of a pack whose blobs compress very well.</summary>
    private const int MaxPackBlobs = 4096;

    private const int ParallelUploads = 3;

    /// <summary>An index file is written after this many blobs or this time. A killed upload repeats only what came later.</summary>
    private const int IndexBlobs = 8192;
    private static readonly TimeSpan IndexInterval = TimeSpan.FromMinutes(1);

    private readonly Queue<(Task<Pack> Upload, byte[] Buffer)> uploads = [];
    private readonly List<Pack> unlisted = [];
    private long listedAt = time.GetTimestamp();
    private List<PackedBlob> blobs = [];
    private byte[]? buffer;
    private int length;

    /// <param name="message">The compressed and encrypted blob.</param>
    public async ValueTask AddAsync(BlobId id, int plainBytes, ReadOnlyMemory<byte> message, CancellationToken token)
    {
        buffer ??= GC.AllocateUninitializedArray<byte>(PackBytes + (2 * BlobLayout.BlockBytes) + PackedBlob.HeaderBytes(MaxPackBlobs));
        message.CopyTo(buffer.AsMemory(length));
        blobs.Add(new(id, IsTree: false, (uint)length, message.Length, (uint)plainBytes));
        length += message.Length;
        if (length < PackBytes && blobs.Count < MaxPackBlobs)
        {
            return;
        }

        StartUpload(token);
        if (uploads.Count > ParallelUploads)
        {
            (Task<Pack> upload, buffer) = uploads.Dequeue();
            unlisted.Add(await upload);
            if (unlisted.Sum(pack => pack.Blobs.Count) >= IndexBlobs || time.GetElapsedTime(listedAt) >= IndexInterval)
            {
                await WriteIndexAsync(token);
            }
        }
    }

    /// <summary>Stores the remaining blobs, the tree and the index.</summary>
    public async Task CompleteAsync(DiskContent content, DateTimeOffset taken, CancellationToken token)
    {
        if (blobs.Count > 0)
        {
            StartUpload(token);
        }

        while (uploads.TryDequeue(out (Task<Pack> Upload, byte[] Buffer) next))
        {
            unlisted.Add(await next.Upload);
        }

        buffer = null;
        content.FreeGarbageIfLarge();
        (ArraySegment<byte> bytes, PackedBlob tree) = content.ToPack(repository.Key, taken);
        unlisted.AddRange(content.Index.Has(tree) ? [] : [await UploadAsync(bytes, [tree], token)]);
        await (unlisted.Count > 0 ? WriteIndexAsync(token) : Task.CompletedTask);
    }

    /// <summary>After a failure, waits for the running uploads and tries to list the stored packs, for the next attempt.</summary>
    public async Task SalvageAsync(TimeSpan timeout)
    {
        while (uploads.TryDequeue(out (Task<Pack> Upload, byte[] Buffer) next))
        {
            await ((Task)next.Upload).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            unlisted.AddRange(next.Upload.IsCompletedSuccessfully ? [await next.Upload] : []);
        }

        if (unlisted.Count > 0)
        {
            using CancellationTokenSource limit = new(timeout);
            await WriteIndexAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void StartUpload(CancellationToken token)
    {
        PackedBlob.WriteHeader(blobs, repository.Key, buffer.AsSpan(length));
        (ArraySegment<byte> bytes, List<PackedBlob> packed) = (new(buffer!, 0, length + PackedBlob.HeaderBytes(blobs.Count)), blobs);
        uploads.Enqueue((Task.Run(() => UploadAsync(bytes, packed, token), token), buffer!));
        (buffer, blobs, length) = (null, [], 0);
    }

    private async Task<Pack> UploadAsync(ArraySegment<byte> bytes, List<PackedBlob> packed, CancellationToken token)
    {
        BlobId id = await repository.WriteAsync(Repository.Packs, bytes, token);
        progress.AddStored(bytes.Count);
        return new(id, packed);
    }

    private async Task WriteIndexAsync(CancellationToken token)
    {
        // A prune deletes the packs that no index lists.
        await held.ConfirmAsync(token);
        byte[] file = repository.SealDocument(IndexFile.Write(unlisted));
        await repository.WriteAsync(Repository.Indexes, file, token);
        progress.AddStored(file.Length);
        unlisted.Clear();
        listedAt = time.GetTimestamp();
    }
}
