using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text.RegularExpressions;
using Colo.Contracts;
using Colo.Linux;
using Microsoft.Win32.SafeHandles;

namespace Colo.Backup.Stores;

/// <summary>A target on a local or a network filesystem, which other machines may use at the same time.</summary>
internal sealed partial class DirectoryStore(string root, bool requiresMarker = false, TimeSpan? timeout = null) : IObjectStore
{
    /// <summary>The largest request of NFS.</summary>
    private const int PieceBytes = 1 << 20;

    /// <summary>Packs leave this much free, or a twentieth of a small filesystem. A prune must write a lock and an index.</summary>
    private const long MaxReserveBytes = 256 << 20;

    /// <summary>Later listings find the others.</summary>
    private const int MaxLeftovers = 1000;

    /// <summary>Deleting a temporary file too early only fails its write.</summary>
    private static readonly TimeSpan LeftoverAge = TimeSpan.FromHours(1);

    private readonly FileCalls calls = new(root, timeout ?? BackupDirectory.DefaultTimeout);
    private readonly TargetMount mount = new(root, requiresMarker);
    private readonly Lock creatingFolders = new();

    /// <summary>The temporary files of killed writers. The next write deletes them, so that a reader changes nothing.</summary>
    private readonly ConcurrentDictionary<string, bool> leftovers = new(StringComparer.Ordinal);

    /// <summary>Ours, and those of restic.</summary>
    [GeneratedRegex("-tmp-[0-9a-f]{32}$|^[0-9a-f]{64}-tmp-[0-9]+$")]
    private static partial Regex TemporaryName { get; }

    public Task<Listing> ListAsync(string folder, bool recursive, CancellationToken token) => RunAsync(token, (top, call) =>
    {
        Listing listing = new([], []);
        _ = Collect(top, folder, recursive, listing, call)
            || (TargetMount.RevalidateParents(top, folder) && Collect(top, folder, recursive, listing, call));
        return listing;
    });

    public Task<bool> TryReadAsync(string path, long offsetBytes, Memory<byte> destination, CancellationToken token) =>
        RunAsync(token, (top, call) =>
        {
            using SafeFileHandle? file = TryOpen(top + path) ?? (TargetMount.RevalidateParents(top, path) ? TryOpen(top + path) : null);
            return file is not null && InPieces(destination.Length, (at, piece) =>
            {
                int read = RandomAccess.Read(file, piece, offsetBytes + at);
                call.Copy(piece[..read], destination.Span[at..]);
                return read;
            });
        });

    public Task WriteAsync(string path, ArraySegment<byte> content, byte[] sha256, CancellationToken token) =>
        RunAsync(token, (top, call) =>
        {
            DeleteLeftovers(top, call);
            if (path.Split('/') is [.., "data", { Length: 2 }, _])
            {
                RequireRoomForPack(top, content.Count);
            }

            string full = top + path, folder = Path.GetDirectoryName(full)!;
            CreateFolder(folder, call);

            // restic ignores files whose name is not an ID.
            string temporary = $"{full}-tmp-{Guid.NewGuid():N}";
            try
            {
                WriteNew(temporary, content, call);
                call.Progress();
                File.Move(temporary, full, overwrite: true);
            }
            catch
            {
                TryDelete(temporary);
                throw;
            }

            Directories.RequireSync(folder);
            return true;
        });

    public Task DeleteAsync(string path, CancellationToken token) => RunAsync(token, (top, call) =>
    {
        if (TargetMount.RevalidateParents(top, path))
        {
            call.Progress();
            Directories.DeleteFile(top + path);
        }

        return true;
    });

    public Task<long> FreeBytesAsync(CancellationToken token) => RunAsync(token, (top, _) => SpaceOf(top).Free);

    public void Direct(ProcessStartInfo restic, string repository)
    {
        // With an absolute path, restic would write new packs to the node while the mount is gone, and then delete the old ones.
        restic.WorkingDirectory = Path.Combine(root, repository);
        restic.Environment["RESTIC_REPOSITORY"] = "local:.";
    }

    private Task<T> RunAsync<T>(CancellationToken token, Func<string, FileCall, T> operation) =>
        calls.RunAsync(call => mount.Run(top => operation(top, call)), token);

    /// <returns>False if the folder is missing.</returns>
    private bool Collect(string top, string folder, bool recursive, Listing listing, FileCall call)
    {
        try
        {
            foreach (FileSystemInfo entry in new DirectoryInfo(top + folder).EnumerateFileSystemInfos())
            {
                call.Progress();
                if (entry is FileInfo file)
                {
                    CollectFile(file, folder, listing);
                }
                else if (!recursive)
                {
                    listing.Folders.Add(entry.Name);
                }
                else if (char.IsAsciiLetterOrDigit(entry.Name[0]))
                {
                    // A NAS adds folders such as .snapshot, @eaDir and #recycle, which can hold deleted files.
                    Collect(top, Path.Join(folder, entry.Name), recursive, listing, call);
                }
            }

            return true;
        }
        catch (DirectoryNotFoundException)
        {
            return false;
        }
    }

    private void CollectFile(FileInfo file, string folder, Listing listing)
    {
        try
        {
            // Length reports an I/O error, whereas Exists would make an intact pack look lost.
            StoredFile stored = new(file.Name, file.Length, new(file.LastWriteTimeUtc));
            if (!TemporaryName.IsMatch(file.Name))
            {
                listing.Files.Add(stored);
            }
            else if ((TimeProvider.System.GetUtcNow() - stored.Written).Duration() > LeftoverAge && leftovers.Count < MaxLeftovers)
            {
                leftovers[Path.Join(folder, file.Name)] = true;
            }
        }
        catch (FileNotFoundException)
        {
            // It was deleted during the listing.
        }
    }

    private static SafeFileHandle? TryOpen(string path)
    {
        try
        {
            return File.OpenHandle(path, share: FileShare.ReadWrite);
        }
        catch (IOException e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }

    private void DeleteLeftovers(string top, FileCall call)
    {
        foreach (string path in leftovers.Keys.Where(path => leftovers.TryRemove(path, out _)))
        {
            call.Progress();
            TryDelete(top + path);
        }
    }

    private void RequireRoomForPack(string top, int packBytes)
    {
        (long free, long reserve) = SpaceOf(top);
        if (free - packBytes < reserve)
        {
            throw TargetMount.Full($"{root} has {free >> 20} MiB free, and the last {reserve >> 20} MiB are kept for prunes");
        }
    }

    /// <summary>Some FUSE filesystems report no size.</summary>
    private static (long Free, long Reserve) SpaceOf(string top) => new DriveInfo(top) is { TotalSize: > 0 and long total } drive
        ? (drive.AvailableFreeSpace, Math.Min(MaxReserveBytes, total / 20))
        : (long.MaxValue, 0);

    /// <summary>Sets no mode, because the filesystems of removable disks reject that. The umask is private.</summary>
    private void CreateFolder(string folder, FileCall call)
    {
        lock (creatingFolders)
        {
            if (!Paths.Exists(folder))
            {
                CreateFolder(Path.GetDirectoryName(folder)!, call);
                call.Progress();
                Directory.CreateDirectory(folder);
                Directories.RequireSync(Path.GetDirectoryName(folder)!);
            }
        }
    }

    private static void WriteNew(string path, ArraySegment<byte> content, FileCall call)
    {
        using SafeFileHandle file = File.OpenHandle(path, FileMode.CreateNew, FileAccess.Write);
        InPieces(content.Count, (at, piece) =>
        {
            call.Copy(content.AsSpan(at, piece.Length), piece);
            RandomAccess.Write(file, piece, at);
            return piece.Length;
        });
        try
        {
            // A file's time decides when a deleted backup is purged, and the clock of a NAS may be years behind.
            File.SetLastWriteTimeUtc(file, TimeProvider.System.GetUtcNow().UtcDateTime);
        }
        catch (UnauthorizedAccessException)
        {
            // The filesystem gives all files to one owner, as exFAT does.
        }

        FileSync.Flush(file, path);
    }

    /// <param name="transfer">Receives an offset and a buffer, and returns how many bytes it has transferred.</param>
    /// <returns>False if a transfer has returned 0.</returns>
    private static bool InPieces(int lengthBytes, Func<int, Span<byte>, int> transfer)
    {
        byte[] buffer = ArrayPool<byte>.Shared.Rent(Math.Min(lengthBytes, PieceBytes));
        int at = 0;
        while (at < lengthBytes && transfer(at, buffer.AsSpan(0, Math.Min(buffer.Length, lengthBytes - at))) is > 0 and int done)
        {
            at += done;
        }

        ArrayPool<byte>.Shared.Return(buffer);
        return at == lengthBytes;
    }

    private static void TryDelete(string temporary)
    {
        try
        {
            File.Delete(temporary);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A later listing finds it as a leftover.
        }
    }
}
