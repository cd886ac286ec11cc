using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>The disk that is being filled, and its progress in the record. One call at a time.</summary>
internal sealed partial class FillTarget(IBlockDevice disk, IVolumeRecordStore records, FillRequest request, TimeProvider time)
{
    public const int ChunkBytes = 1 << 20;

    /// <summary>With several, the source and the disks of all copies work at the same time.</summary>
    private const int WritesInFlight = 3;

    /// <summary>Zeroes are skipped in pieces of this size, so the disk stays sparse.</summary>
    private const int PieceBytes = 64 << 10;

    /// <summary>Limits the work of one query or erase. Only a hole is followed further.</summary>
    public const int QueryBytes = 1 << 30;

    /// <summary>Limits the memory for counting the data of a source.</summary>
    private const int QueryExtents = 4096;

    /// <summary>Each save costs a flush and a write to the API server.</summary>
    private static readonly TimeSpan SaveInterval = TimeSpan.FromSeconds(5);

    /// <summary>Not every server shows that its content has changed, so rejected content is fetched again after this time.</summary>
    private static readonly TimeSpan RejectionMemory = TimeSpan.FromHours(1);

    private VolumeFill saved = new();
    private long? savedAt;
    private string content = "";
    private (string Content, FillException Reason, long At)? rejected;
    private volatile FillReport report = new() { Source = request.Source, SourceUid = request.SourceUid, Step = FillStep.Waiting };

    public FillReport Report => new(report) { AccessVersion = Access?.Version ?? "" };

    /// <summary>Any thread may replace it. The next attempt uses it.</summary>
    public FillAccess? Access { get; set; } = request.Access;

    /// <summary>Set while a whole, verified download exists. A further attempt then needs no request.</summary>
    public string? DownloadedVersion { get; set; }

    public bool IsRaw => request.Raw;

    public long LengthBytes => disk.LengthBytes;

    public bool HasChecksum => request.Checksum.Length > 0;

    public TimeProvider Time => time;

    /// <summary>False if the record no longer assigns this fill to this primary.</summary>
    public async Task<bool> IsWantedAsync(CancellationToken token)
    {
        VolumeRecord record = await ReadRecordAsync(token);
        saved = record.Fill ?? saved;
        return IsWanted(record);
    }

    /// <summary>Throws the earlier reason if the source still has the content that was rejected last.</summary>
    public void Inspect(string contentId)
    {
        content = contentId;
        if (rejected is var (known, reason, at) && known == contentId && time.GetElapsedTime(at) < RejectionMemory)
        {
            throw new FillException(reason.Message);
        }
    }

    public void RequireFits(long sourceBytes) => RequireFits(sourceBytes, LengthBytes);

    public static void RequireFits(long sourceBytes, long volumeBytes)
    {
        if (sourceBytes > volumeBytes)
        {
            long mebibytes = (sourceBytes >> 20) + (sourceBytes % (1 << 20) > 0 ? 1 : 0);
            throw FillException.Rejected(
                $"The source needs at least {mebibytes}Mi, but the volume has {new ByteQuantity(volumeBytes)}. Request a larger size.");
        }
    }

    public long ResumeOffset(string version) =>
        saved.Version == version ? Math.Clamp(saved.Bytes, 0, LengthBytes) / ChunkBytes * ChunkBytes : 0;

    /// <summary>Changes the record before the first write. Then erases what an earlier attempt left behind the offset.</summary>
    public async Task BeginAsync(string version, long offsetBytes, CancellationToken token)
    {
        await SaveAsync(saved with { Version = version, Bytes = offsetBytes }, token);
        savedAt = null;
        await EraseFromAsync(offsetBytes, token);
    }

    private async Task EraseFromAsync(long offsetBytes, CancellationToken token)
    {
        for (long offset = offsetBytes; offset < LengthBytes;)
        {
            token.ThrowIfCancellationRequested();
            (BlockRange range, ExtentKind kind) = await ExtentAtAsync(disk, offset);
            if (!kind.HasFlag(ExtentKind.Zero))
            {
                Require(await disk.WriteZeroesAsync(range, RequestFlags.MayUnmap));
            }

            offset = range.End;
        }
    }

    /// <summary>Writes the next chunk. All earlier chunks must have been written.</summary>
    /// <param name="totalBytes">0 if unknown.</param>
    public async Task WriteAsync(long offsetBytes, ReadOnlyMemory<byte> chunk, long totalBytes, CancellationToken token)
    {
        await WriteDataAsync(offsetBytes, chunk, token);
        await AdvanceAsync(offsetBytes + chunk.Length, offsetBytes + chunk.Length, totalBytes, token);
    }

    private async Task WriteDataAsync(long offsetBytes, ReadOnlyMemory<byte> chunk, CancellationToken token)
    {
        RequireFits(offsetBytes + chunk.Length);
        for (int start = 0, end; start < chunk.Length; start = end + PieceBytes)
        {
            for (end = start; end < chunk.Length && !chunk.Span[end..Math.Min(end + PieceBytes, chunk.Length)].IsAllZero();)
            {
                end = Math.Min(end + PieceBytes, chunk.Length);
            }

            token.ThrowIfCancellationRequested();
            Require(end > start ? await disk.WriteAsync(offsetBytes + start, chunk[start..end]) : BlockStatus.Ok);
        }
    }

    /// <param name="offsetBytes">All writes below it have ended.</param>
    private async Task AdvanceAsync(long offsetBytes, long doneBytes, long totalBytes, CancellationToken token)
    {
        Show(FillStep.Copying, doneBytes, totalBytes);
        if (savedAt is null || time.GetElapsedTime(savedAt.Value) >= SaveInterval)
        {
            await SaveProgressAsync(offsetBytes, token);
        }
    }

    public async Task SaveProgressAsync(long offsetBytes, CancellationToken token)
    {
        Require(await disk.FlushAsync());
        await SaveAsync(saved with { Bytes = offsetBytes }, token);
        savedAt = time.GetTimestamp();
    }

    /// <summary>Copies a whole device, or the rest of it if this version was begun before.</summary>
    /// <param name="unreadable">Describes a failed read of the source.</param>
    /// <param name="readsInFlight">Above 1, reads may still be open after a failure. The caller must then close the source.</param>
    public async Task CopyAsync(
        IBlockDevice source, string version, Func<long, FillException> unreadable, CancellationToken token, int readsInFlight = 1)
    {
        RequireFits(source.LengthBytes);
        long offset = ResumeOffset(version);
        await BeginAsync(version, offset, token);

        // Holes take no time, so they are no progress.
        long doneBytes = await CountDataAsync(source, 0, Math.Min(offset, source.LengthBytes), token);
        long totalBytes = doneBytes + await CountDataAsync(source, offset, source.LengthBytes, token);
        Queue<(long Offset, Memory<byte> Chunk, Task<BlockStatus> Read)> reads = [];
        Queue<(BlockRange Range, Task Write)> writes = [];
        int slots = readsInFlight + WritesInFlight;
        byte[] buffers = new byte[slots * ChunkBytes];
        try
        {
            await CopyChunksAsync();
            await EndWritesAsync(remaining: 0);
        }
        finally
        {
            // A late write could reach the disk during the next attempt.
            await Task.WhenAll(writes.Select(each => each.Write)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        async Task CopyChunksAsync()
        {
            for (long dataEnd = 0, count = 0; offset < source.LengthBytes || reads.Count > 0;)
            {
                token.ThrowIfCancellationRequested();
                if (reads.Count == readsInFlight || offset >= source.LengthBytes)
                {
                    await WriteOldestAsync();
                    continue;
                }

                if (offset >= dataEnd)
                {
                    (BlockRange range, ExtentKind kind) = await ExtentAtAsync(source, offset);
                    if (kind.HasFlag(ExtentKind.Zero) && range.Length >= ChunkBytes)
                    {
                        offset += range.Length / ChunkBytes * ChunkBytes;
                        Show(FillStep.Copying, doneBytes, totalBytes);
                        continue;
                    }

                    dataEnd = range.End;
                }

                Memory<byte> chunk =
                    buffers.AsMemory((int)(count++ % slots) * ChunkBytes, (int)Math.Min(ChunkBytes, source.LengthBytes - offset));
                reads.Enqueue((offset, chunk, source.ReadAsync(offset, chunk).AsTask()));
                offset += chunk.Length;
            }
        }

        async Task WriteOldestAsync()
        {
            (long at, Memory<byte> chunk, Task<BlockStatus> read) = reads.Dequeue();
            if (await read != BlockStatus.Ok)
            {
                await EndWritesAsync(remaining: 0);
                await SaveProgressAsync(at, token);
                throw unreadable(at);
            }

            writes.Enqueue((new(at, chunk.Length), WriteDataAsync(at, chunk, token)));
            await EndWritesAsync(WritesInFlight);
        }

        async Task EndWritesAsync(int remaining)
        {
            while (writes.Count > remaining)
            {
                (BlockRange range, Task write) = writes.Dequeue();
                await write;
                await AdvanceAsync(range.End, doneBytes = Math.Min(doneBytes + range.Length, totalBytes), totalBytes, token);
            }
        }
    }

    /// <summary>Reads the disk back, so the checksum also covers what was copied before an interruption.</summary>
    /// <param name="trailer">The end of the source that is not part of the disk.</param>
    public Task VerifyDiskAsync(long lengthBytes, byte[] trailer, CancellationToken token) =>
        VerifyAsync(lengthBytes, async (offset, chunk) => Require(await disk.ReadAsync(offset, chunk)), trailer, token);

    public async Task VerifyAsync(long lengthBytes, Func<long, Memory<byte>, Task> readAsync, byte[] trailer, CancellationToken token)
    {
        if (request.Checksum.Split(':') is not [var algorithm, var expected])
        {
            return;
        }

        using IncrementalHash hash = IncrementalHash.CreateHash(new(algorithm.ToUpperInvariant()));
        byte[] buffer = new byte[ChunkBytes];
        for (long offset = 0; offset < lengthBytes; offset += ChunkBytes)
        {
            token.ThrowIfCancellationRequested();
            Show(FillStep.Verifying, offset, lengthBytes);
            Memory<byte> chunk = buffer.AsMemory(0, (int)Math.Min(ChunkBytes, lengthBytes - offset));
            await readAsync(offset, chunk);
            hash.AppendData(chunk.Span);
        }

        hash.AppendData(trailer);
        if (Convert.ToHexStringLower(hash.GetHashAndReset()) is var actual && !actual.Equals(expected, StringComparison.OrdinalIgnoreCase))
        {
            await SaveAsync(saved.Restarted(), token);
            throw FillException.Rejected(
                $"The checksum is wrong: the source has {algorithm}:{actual}. Correct the checksum or the source.");
        }
    }

    public async Task FinishAsync(CancellationToken token)
    {
        Require(await disk.FlushAsync());
        await SaveAsync(saved with { State = FillState.Copied, Bytes = LengthBytes }, token);
    }

    public void Show(FillStep step, long doneBytes, long totalBytes, string message = "") =>
        report = new(report) { Step = step, DoneBytes = doneBytes, TotalBytes = totalBytes, Message = message };

    public void Failed(FillException failure)
    {
        rejected = failure.RejectsContent ? (content, failure, time.GetTimestamp()) : rejected;
        string earlier = failure.IsRefusal && rejected is { } last ? $" An earlier download was rejected. {last.Reason.Message}" : "";
        Show(failure.Step, report.DoneBytes, report.TotalBytes, failure.Message + earlier);
    }

    private async Task SaveAsync(VolumeFill next, CancellationToken token)
    {
        // Others change the record rarely. After these attempts, the fill pauses and resumes.
        const int MaxConflicts = 8;
        VolumeRecord? record = await ReadRecordAsync(token);
        for (int conflicts = 0; conflicts < MaxConflicts && record is not null && IsWanted(record); conflicts++)
        {
            RecordChange change = await OrWaitAsync(records.TryReplaceAsync(record, record with { Fill = next }, token));
            if (change.Done)
            {
                saved = next;
                return;
            }

            record = change.Current;
        }

        throw FillException.Waiting("The volume's record has changed.");
    }

    private async Task<VolumeRecord> ReadRecordAsync(CancellationToken token) =>
        await OrWaitAsync(records.ReadAsync(token)) ?? throw FillException.Waiting("The volume has no record.");

    /// <summary>An outage of the record's store must not look like an I/O error of the download, which deletes it.</summary>
    private static async Task<T> OrWaitAsync<T>(Task<T> call)
    {
        try
        {
            return await call;
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw FillException.Waiting($"The volume's record is unavailable: {e.Message}", e);
        }
    }

    private bool IsWanted(VolumeRecord record) =>
        record.Term == request.Volume.Term && record.Fill is { State: FillState.Pending } fill
        && (fill.Source, fill.SourceUid) == (request.Source, request.SourceUid);

    /// <summary>Returns the size of the chunks that a copy reads. It lists many extents at a time.</summary>
    private static async Task<long> CountDataAsync(IBlockDevice source, long fromBytes, long toBytes, CancellationToken token)
    {
        static long NextChunk(long offset) => (offset + ChunkBytes - 1) / ChunkBytes * ChunkBytes;

        long dataBytes = Math.Max(0, toBytes - fromBytes);
        for (long at = fromBytes; at < toBytes;)
        {
            token.ThrowIfCancellationRequested();
            List<BlockExtent> extents = [await ExtentAtAsync(source, at)];
            if (extents[0].Range.End is var next && next < toBytes
                && await source.GetExtentsAsync(new(next, Math.Min(QueryBytes, toBytes - next)), extents, QueryExtents) != BlockStatus.Ok)
            {
                break;
            }

            dataBytes -= extents.Where(extent => extent.Kind.HasFlag(ExtentKind.Zero))
                .Sum(hole => Math.Max(0, Math.Min(hole.Range.End, toBytes) - NextChunk(hole.Range.Offset)) / ChunkBytes * ChunkBytes);
            at = Math.Max(at + ChunkBytes, extents[^1].Range.End / ChunkBytes * ChunkBytes);
        }

        return dataBytes;
    }

    /// <summary>If the device cannot list its extents, everything counts as data.</summary>
    private static async Task<BlockExtent> ExtentAtAsync(IBlockDevice device, long offsetBytes)
    {
        BlockRange rest = BlockRange.FromTo(offsetBytes, device.LengthBytes);
        BlockExtent near = await FirstExtentAsync(device, new(offsetBytes, Math.Min(QueryBytes, rest.Length)));
        BlockExtent far = near.Kind.HasFlag(ExtentKind.Zero) && near.Range.Length == QueryBytes
            ? await FirstExtentAsync(device, rest)
            : near;
        return far.Kind == near.Kind ? far : near;
    }

    private static async Task<BlockExtent> FirstExtentAsync(IBlockDevice device, BlockRange range)
    {
        List<BlockExtent> extents = [];
        return await device.GetExtentsAsync(range, extents, 1) == BlockStatus.Ok && extents is [{ Range.Length: > 0 } first, ..]
            ? first
            : new(range, ExtentKind.Data);
    }

    private static void Require(BlockStatus status)
    {
        if (status != BlockStatus.Ok)
        {
            throw status == BlockStatus.Shutdown
                ? FillException.Waiting("The primary no longer serves the volume.")
                : new FillException($"The volume's disk fails ({status}). Check the pool of its primary and the free space there.");
        }
    }
}
