using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Each operation syncs the parent directory, so that it survives a power cut.</summary>
public static class Directories
{
    /// <summary>Creates the directory and its missing parents with the given mode, regardless of the umask.</summary>
    public static void Create(string path, UnixFileMode mode = PrivateDirectory.OwnerOnly)
    {
        string full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        Stack<string> missing = [];
        for (string? at = full; at is not null && !Directory.Exists(at); at = Path.GetDirectoryName(at))
        {
            missing.Push(at);
        }

        foreach (string made in missing)
        {
            if (Libc.Mkdir(made, (uint)mode) == 0)
            {
                _ = Libc.Chmod(made, (uint)mode);
            }
            else if (Marshal.GetLastPInvokeError() is var error && !Directory.Exists(made))
            {
                throw new IOException($"{made}: the directory cannot be created ({Marshal.GetPInvokeErrorMessage(error)})", error);
            }

            RequireSync(Path.GetDirectoryName(made)!);
        }
    }

    /// <summary>Removes the directory recursively. Succeeds if it does not exist.</summary>
    public static void Delete(string path)
    {
        string full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        if (Directory.Exists(full))
        {
            Directory.Delete(full, recursive: true);
            RequireSync(Path.GetDirectoryName(full)!);
        }
    }

    public static void DeleteFile(string path)
    {
        string full = Path.GetFullPath(path);
        if (File.Exists(full))
        {
            File.Delete(full);
            RequireSync(Path.GetDirectoryName(full)!);
        }
    }

    public static void Rename(string from, string to)
    {
        File.Move(from, to, overwrite: true);
        RequireSync(Path.GetDirectoryName(Path.GetFullPath(to))!);
    }

    public static void Move(string from, string to)
    {
        Directory.Move(from, to);
        RequireSync(Path.GetDirectoryName(Path.GetFullPath(to))!);
        RequireSync(Path.GetDirectoryName(Path.GetFullPath(from))!);
    }

    internal static BlockStatus Sync(string path)
    {
        int fd = Libc.Open(path, Constants.O_RDONLY | Constants.O_DIRECTORY | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            return Errno.ToStatus(Marshal.GetLastPInvokeError());
        }

        using FileDescriptor directory = new(fd);
        return directory.SyncAll();
    }

    public static void RequireSync(string path)
    {
        BlockStatus status = Sync(path);
        if (status != BlockStatus.Ok)
        {
            throw new IOException($"{path}: the directory cannot be synced: {status}");
        }
    }
}
