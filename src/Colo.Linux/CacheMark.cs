using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>
/// A mark on a file that exists only in the kernel's inode cache. It outlives the process that set it. It is gone when the file system is
/// unmounted, and then writes that were not flushed may be gone too. It may also be gone because the kernel wanted the memory, after it
/// had written the file to the disk.
/// </summary>
/// <remarks>
/// The mark is the write lifetime hint (fcntl(2), F_SET_RW_HINT): "none" instead of "not set", which means the same to a disk. A kernel
/// without such hints (before 4.13) never has the mark.
/// </remarks>
public static class CacheMark
{
    public static unsafe bool IsSet(string path)
    {
        using SafeFileHandle file = Open(path);
        ulong hint = 0;
        return Libc.Fcntl(file.DangerousGetHandle().ToInt32(), Constants.F_GET_RW_HINT, &hint) == 0
            && hint == Constants.RWH_WRITE_LIFE_NONE;
    }

    public static unsafe void Set(string path)
    {
        using SafeFileHandle file = Open(path);
        ulong hint = Constants.RWH_WRITE_LIFE_NONE;
        _ = Libc.Fcntl(file.DangerousGetHandle().ToInt32(), Constants.F_SET_RW_HINT, &hint);
    }

    /// <summary>.NET would take an advisory lock for a sharing restriction.</summary>
    private static SafeFileHandle Open(string path) =>
        File.OpenHandle(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
}
