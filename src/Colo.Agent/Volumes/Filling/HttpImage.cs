using Colo.Contracts;
using Colo.Linux;
using Colo.Qcow2;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <summary>
/// Fills a disk from a URL. A raw image is written as it arrives. A qcow2 image needs random access, so it is first downloaded into the
/// replica's directory.
/// </summary>
internal sealed class HttpImage(FillTarget target, Uri url, FillablePrimary primary, SourceAddresses addresses, TimeSpan timeout)
{
    /// <summary>A download stops before it takes the last free space of the pool from other volumes.</summary>
    private const long ReservedPoolBytes = 1 << 30;

    private const int HeadBytes = 512;

    /// <summary>A file that starts like this is not a raw disk. Copying it as one would yield a volume that does not boot.</summary>
    private static readonly (string Name, byte[] Start)[] OtherFormats =
    [
        ("gzip", [0x1f, 0x8b, 0x08]), ("xz", [0xfd, .. "7zXZ\0"u8]), ("zstd", [0x28, 0xb5, 0x2f, 0xfd]), ("bzip2", [.. "BZh"u8]),
        ("zip", [.. "PK\x03\x04"u8]), ("VMDK", [.. "KDMV"u8]), ("VHDX", [.. "vhdxfile"u8]), ("VHD", [.. "conectix"u8]),
        ("VDI", [.. "<<< "u8]), ("HTML", [.. "<!DOCTYPE "u8]), ("HTML", [.. "<!doctype "u8]), ("HTML", [.. "<html"u8]),
        ("HTML", [.. "<HTML"u8]), ("XML", [.. "<?xml"u8]), ("XML", [.. "<Error>"u8]), ("QED", [.. "QED\0"u8]),
        ("lz4", [0x04, 0x22, 0x4d, 0x18]), ("7z", [.. "7z"u8, 0xbc, 0xaf]), ("VMDK", [.. "# Disk DescriptorFile"u8]),
        ("Parallels", [.. "WithoutFreeSpace"u8]), ("Parallels", [.. "WithouFreSpacExt"u8]),
    ];

    private readonly byte[] buffer = new byte[FillTarget.ChunkBytes];

    /// <summary>The tables of a qcow2 image take far less than an eighth of its disk.</summary>
    private long MaxDownloadBytes => target.LengthBytes + (target.LengthBytes / 8) + (16 << 20);

    public async Task CopyAsync(CancellationToken token)
    {
        using HttpDownload probe = await HttpDownload.StartAsync(addresses, url, 0, timeout, token);
        target.Inspect(probe.ContentId);
        bool isQcow2 = IsQcow2((await probe.ReadAsync(buffer.AsMemory(0, HeadBytes), token)).Span);
        probe.Dispose();
        if (!probe.HasKnownEnd && !target.HasChecksum)
        {
            throw new FillException("The server does not say where the image ends. Add a checksum to the source.");
        }

        // A checksum allows resuming at another mirror. Without it or a validator, the parts could belong to different files.
        string version = target.HasChecksum ? VolumeFill.IdOf(FormattableString.Invariant($"{probe.LengthBytes}"))
            : probe.Validator is not null ? probe.ContentId
            : Guid.NewGuid().ToString("N");
        await (isQcow2 ? CopyQcow2Async(probe, version, token) : CopyRawAsync(probe, version, token));
    }

    private async Task CopyRawAsync(HttpDownload probe, string version, CancellationToken token)
    {
        primary.DeleteDownloads();
        target.RequireFits(probe.LengthBytes ?? 0);
        using HttpDownload download = await ResumeAsync(probe, target.ResumeOffset(version), token);
        long offset = download.OffsetBytes;
        await target.BeginAsync(version, offset, token);
        try
        {
            while (await download.ReadAsync(buffer, token) is { Length: > 0 } chunk)
            {
                await target.WriteAsync(offset, chunk, probe.LengthBytes ?? 0, token);
                offset += chunk.Length;
            }
        }
        catch (FillException e) when (e is { Step: FillStep.Failed, InnerException: IOException or OperationCanceledException })
        {
            await target.SaveProgressAsync(offset, token);
            throw;
        }

        await target.VerifyDiskAsync(offset, token);
    }

    private async Task CopyQcow2Async(HttpDownload probe, string version, CancellationToken token)
    {
        RequireRoom(probe.LengthBytes ?? 0);
        string path = primary.DownloadPath(target.Report.Source, version);
        primary.DeleteDownloads(except: path);
        try
        {
            using (SafeFileHandle file = File.OpenHandle(path, FileMode.OpenOrCreate, FileAccess.ReadWrite))
            {
                long length = await DownloadDurablyAsync(probe, file, path, token);
                await target.VerifyAsync(length, (at, chunk) => RandomAccess.ReadAsync(file, chunk, at, token).AsTask(), token);
            }

            await using Qcow2Image image = await FileThread.RunAsync(() => Open(path));
            if (image.BackingFile is not null)
            {
                throw FillException.Rejected("The qcow2 image has a backing file. Merge both with `qemu-img convert -O qcow2`.");
            }

            await target.CopyAsync(image, version, at => Unusable($"the data near byte {at} of its disk is damaged"), token);
        }
        catch (Exception e) when (e is FillException { RejectsContent: true } or IOException)
        {
            primary.DeleteDownloads();
            throw;
        }
    }

    /// <summary>Also flushes a partial download, because the next attempt resumes it. Linux may forget an error of a closed file.</summary>
    private async Task<long> DownloadDurablyAsync(HttpDownload probe, SafeFileHandle file, string path, CancellationToken token)
    {
        DiskCache cache = DiskCache.Of(path);
        long failedFlushes = cache.FailedFlushes;
        FlushPacer pacer = new(() => FileThread.RunAsync(Flush), target.Time);
        try
        {
            return await DownloadAsync(probe, file, pacer, token);
        }
        finally
        {
            if (token.IsCancellationRequested)
            {
                // A flush could delay the close of the replica.
                File.Delete(path);
            }
            else
            {
                await pacer.FlushAsync();
            }
        }

        void Flush()
        {
            FileSync.Flush(file, path);
            cache.RequireNoFailureSince(failedFlushes, path);
        }
    }

    private async Task<long> DownloadAsync(HttpDownload probe, SafeFileHandle file, FlushPacer pacer, CancellationToken token)
    {
        using HttpDownload download = await ResumeAsync(probe, RandomAccess.GetLength(file), token);
        RandomAccess.SetLength(file, download.OffsetBytes);
        DriveInfo pool = new(primary.Directory);
        while (await download.ReadAsync(buffer, token) is { Length: > 0 } chunk)
        {
            RequireRoom(download.OffsetBytes);
            if (pool.AvailableFreeSpace < Math.Min(ReservedPoolBytes, pool.TotalSize / 20))
            {
                primary.DeleteDownloads();
                throw new FillException("The pool of the primary has no room for the download. Free some space, or use a raw image.");
            }

            await RandomAccess.WriteAsync(file, chunk, download.OffsetBytes - chunk.Length, token);
            await pacer.WroteAsync(chunk.Length);
            target.Show(FillStep.Downloading, download.OffsetBytes, probe.LengthBytes ?? 0);
        }

        return download.OffsetBytes;
    }

    private async Task<HttpDownload> ResumeAsync(HttpDownload probe, long offsetBytes, CancellationToken token)
    {
        // A range must not be empty, so a complete download repeats its last chunk.
        long lastChunk = Math.Max(0, (probe.LengthBytes ?? 0) - 1) / FillTarget.ChunkBytes * FillTarget.ChunkBytes;
        HttpDownload download = await HttpDownload.StartAsync(addresses, probe.Url, Math.Min(offsetBytes, lastChunk), timeout, token);
        if (download.ContentId != probe.ContentId && !(target.HasChecksum && download.LengthBytes == probe.LengthBytes))
        {
            download.Dispose();
            throw new FillException("The image changes between two requests. Add a checksum to the source, or use another server.");
        }

        return download;
    }

    private void RequireRoom(long fileBytes)
    {
        if (fileBytes > MaxDownloadBytes)
        {
            target.RequireFits(fileBytes);
        }
    }

    private static bool IsQcow2(ReadOnlySpan<byte> head)
    {
        foreach ((string name, byte[] start) in OtherFormats)
        {
            if (head.StartsWith(start))
            {
                throw FillException.Rejected($"The file has the format {name}. Use the URL of a raw or qcow2 image, or convert the file.");
            }
        }

        return head.IsEmpty
            ? throw FillException.Rejected("The image is an empty file. Correct the URL, or upload the image again.")
            : head.StartsWith((ReadOnlySpan<byte>)[(byte)'Q', (byte)'F', (byte)'I', 0xfb]);
    }

    private static Qcow2Image Open(string path)
    {
        try
        {
            return Qcow2Image.Open(ImageFile.Open(path, readOnly: true));
        }
        catch (Qcow2Exception e)
        {
            throw Unusable(e.Message[$"{e.Path}: ".Length..]);
        }
    }

    private static FillException Unusable(string reason) => FillException.Rejected(
        $"The qcow2 image cannot be used ({reason}). Check it with `qemu-img check`, or convert it with `qemu-img convert -O qcow2`.");
}
