using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>
/// A mark that exists only in the kernel's inode cache, and outlives the process. If it is gone, the file system may have been unmounted,
/// and unflushed writes may be lost. The kernel may also have evicted the inode after writing the file.
/// </summary>
/// <remarks>The mark is the write lifetime hint "none" (fcntl(2), F_SET_RW_HINT), which has no effect on a disk. Linux before 4.13 never
/// has it.</remarks>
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
