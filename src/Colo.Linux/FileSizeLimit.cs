using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

public static class FileSizeLimit
{
    /// <summary>The size of the largest file in this file's file system, such as 16 TiB for ext4. Changes nothing.</summary>
    /// <remarks>No call returns the limit, but lseek(2) rejects a position beyond it.</remarks>
    public static long Of(string path)
    {
        using SafeFileHandle file = File.OpenHandle(path, share: FileShare.ReadWrite);
        long limit = 0;
        for (long bit = 1L << 62; bit > 0; bit >>= 1)
        {
            limit |= Libc.Lseek(file.DangerousGetHandle().ToInt32(), limit | bit, Constants.SEEK_SET) >= 0 ? bit : 0;
        }

        return limit;
    }
}
