using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Directories in which no other user can read, replace or plant a file. In a place like /tmp or /dev/shm another user may have created the
/// directory first.
/// </summary>
public static class PrivateDirectory
{
    public const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private const uint Root = 0;
    private const int Permissions = 0x1ff;

    public static void Create(string path, UnixFileMode mode = OwnerOnly)
    {
        Require(path);
        Directories.Create(path, mode);
        Close(path, mode);
    }

    /// <summary>Removes the permissions that <paramref name="mode"/> lacks. That also protects the files in the directory.</summary>
    public static void Close(string path, UnixFileMode mode = OwnerOnly)
    {
        UnixFileMode present = Require(path);
        if ((present & ~mode & (UnixFileMode)Permissions) != 0 && Libc.Chmod(path, (uint)(present & mode)) < 0)
        {
            throw new IOException($"{path}: its mode cannot be changed ({Marshal.GetPInvokeErrorMessage(Marshal.GetLastPInvokeError())})");
        }
    }

    /// <summary>
    /// Checks that no other user can replace files in the directory. Its parents are not checked. A directory that does not exist is
    /// accepted. So is one with the sticky bit, where each user can remove only their own files.
    /// </summary>
    public static UnixFileMode Require(string path)
    {
        string full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        if (!TryStat(full, Constants.AT_SYMLINK_NOFOLLOW, out StatxBuffer found))
        {
            return default;
        }

        bool isLink = (found.Mode & Constants.S_IFMT) == Constants.S_IFLNK;
        if (!IsTrusted(found.Owner))
        {
            throw Refused(full, $"{(isLink ? "is a symbolic link of" : "belongs to")} user {found.Owner}");
        }

        // Only root or this user can have made the link.
        if (isLink && !TryStat(full, flags: 0, out found))
        {
            return default;
        }

        UnixFileMode mode = (UnixFileMode)(found.Mode & ~Constants.S_IFMT);
        bool isSticky = mode.HasFlag(UnixFileMode.StickyBit);
        return !IsTrusted(found.Owner) ? throw Refused(full, $"leads to a directory of user {found.Owner}")
            : mode.HasFlag(UnixFileMode.OtherWrite) && !isSticky
                ? throw Refused(full, $"is writable by all users (mode {Convert.ToString((int)mode, 8)})")
            : mode.HasFlag(UnixFileMode.GroupWrite) && !isSticky && found.Group != Root && found.Group != Libc.Getegid()
                ? throw Refused(full, $"is writable by the users of group {found.Group} (mode {Convert.ToString((int)mode, 8)})")
            : mode;
    }

    private static bool IsTrusted(uint owner) => owner == Root || owner == Libc.Geteuid();

    private static unsafe bool TryStat(string path, int flags, out StatxBuffer found)
    {
        fixed (StatxBuffer* buffer = &found)
        {
            return Libc.Statx(Constants.AT_FDCWD, path, flags, Constants.STATX_BASIC_STATS, buffer) == 0;
        }
    }

    private static UnsafeDirectoryException Refused(string path, string what) =>
        new($"{path} {what}, who could read or replace the files in it. Remove it, or correct its owner and mode");
}

public sealed class UnsafeDirectoryException(string message) : IOException(message);
