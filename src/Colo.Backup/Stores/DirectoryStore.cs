using System.Diagnostics;
using Colo.Linux;
using Microsoft.Win32.SafeHandles;

namespace Colo.Backup.Stores;

internal sealed class DirectoryStore(string root) : IObjectStore
{
    private const int NoSpace = 28;
    private const int QuotaExceeded = 122;
    private const int ReadOnlyFilesystem = 30;

    private readonly Lock creatingFolders = new();

    public Task<Listing> ListAsync(string folder, bool recursive, CancellationToken token) => RunAsync(folder, token, full =>
    {
        Listing listing = new([], []);
        Collect(new DirectoryInfo(full), recursive, listing);
        return listing;
    });

    public Task<bool> TryReadAsync(string path, long offsetBytes, Memory<byte> destination, CancellationToken token) =>
        RunAsync(path, token, full =>
        {
            try
            {
                using FileStream file = new(full, FileMode.Open, FileAccess.Read, FileShare.ReadWrite, bufferSize: 0);
                file.Position = offsetBytes;
                return file.ReadAtLeast(destination.Span, destination.Length, throwOnEndOfStream: false) == destination.Length;
            }
            catch (IOException e) when (e is FileNotFoundException or DirectoryNotFoundException)
            {
                return false;
            }
        });

    public Task WriteAsync(string path, ArraySegment<byte> content, byte[] sha256, CancellationToken token) => RunAsync(path, token, full =>
    {
        CreateFolder(Path.GetDirectoryName(full)!);

        // restic ignores files whose name is not an ID.
        string temporary = $"{full}-tmp-{Guid.NewGuid():N}";
        try
        {
            using (SafeFileHandle file = File.OpenHandle(temporary, FileMode.CreateNew, FileAccess.Write))
            {
                RandomAccess.Write(file, content.AsSpan(), 0);
                FileSync.Flush(file, temporary);
            }

            File.Move(temporary, full, overwrite: true);
        }
        catch (IOException)
        {
            File.Delete(temporary);
            throw;
        }

        Directories.RequireSync(Path.GetDirectoryName(full)!);
        return true;
    });

    public Task DeleteAsync(string path, CancellationToken token) => RunAsync(path, token, full =>
    {
        Directories.DeleteFile(full);
        return true;
    });

    public void Direct(ProcessStartInfo restic, string repository) =>
        restic.Environment["RESTIC_REPOSITORY"] = "local:" + Path.Combine(root, repository);

    private static void Collect(DirectoryInfo folder, bool recursive, Listing listing)
    {
        try
        {
            foreach (FileSystemInfo entry in folder.EnumerateFileSystemInfos())
            {
                if (entry is FileInfo { Exists: true } file)
                {
                    listing.Files.Add(new(file.Name, file.Length, new(file.LastWriteTimeUtc)));
                }
                else if (entry is DirectoryInfo below && recursive)
                {
                    Collect(below, recursive, listing);
                }
                else if (entry is DirectoryInfo)
                {
                    listing.Folders.Add(entry.Name);
                }
            }
        }
        catch (DirectoryNotFoundException)
        {
            // It has no files.
        }
    }

    /// <summary>Sets no mode, because the filesystems of removable disks reject that. The umask is private.</summary>
    private void CreateFolder(string folder)
    {
        lock (creatingFolders)
        {
            if (!Directory.Exists(folder))
            {
                CreateFolder(Path.GetDirectoryName(folder)!);
                Directory.CreateDirectory(folder);
                Directories.RequireSync(Path.GetDirectoryName(folder)!);
            }
        }
    }

    private Task<T> RunAsync<T>(string path, CancellationToken token, Func<string, T> operation) => Task.Run(
        () =>
        {
            try
            {
                return Directory.Exists(root)
                    ? operation(Path.Combine(root, path))
                    : throw new BackupException(FailureReason.NoSuchBucket, $"the directory {root} does not exist");
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw new BackupException(
                    e switch
                    {
                        UnauthorizedAccessException or { HResult: ReadOnlyFilesystem } => FailureReason.AccessDenied,
                        { HResult: NoSpace or QuotaExceeded } => FailureReason.StoreFull,
                        _ => FailureReason.StoreUnavailable,
                    },
                    e.Message);
            }
        },
        token);
}
