using System.Runtime.InteropServices;
using Colo.Blocks;

namespace Colo.Linux.Native;

internal static class Errno
{
    public const int EPERM = 1;
    public const int ENOENT = 2;
    public const int ESRCH = 3;
    public const int EINTR = 4;
    public const int EIO = 5;
    public const int ENXIO = 6;
    public const int EAGAIN = 11;
    public const int ENOMEM = 12;
    public const int EACCES = 13;
    public const int EBUSY = 16;
    public const int EEXIST = 17;
    public const int ENODEV = 19;
    public const int ENOTDIR = 20;
    public const int EISDIR = 21;
    public const int EINVAL = 22;
    public const int ENOTTY = 25;
    public const int EFBIG = 27;
    public const int ENOSPC = 28;
    public const int EROFS = 30;
    public const int ENOSYS = 38;
    public const int EOPNOTSUPP = 95;
    public const int ECONNABORTED = 103;
    public const int ETIMEDOUT = 110;
    public const int EDQUOT = 122;

    /// <summary>
    /// For a call on an open file. EROFS and EPERM are I/O errors there, because ext4 and btrfs turn read-only when their disk fails.
    /// </summary>
    public static BlockStatus ToStatus(int errno) => errno switch
    {
        ENOMEM => BlockStatus.OutOfMemory,
        EINVAL => BlockStatus.InvalidArgument,
        ENOSPC or EDQUOT or EFBIG => BlockStatus.NoSpace,
        ENOTTY or ENOSYS or EOPNOTSUPP => BlockStatus.NotSupported,
        _ => BlockStatus.IoError,
    };

    public static IOException LastError(string what)
    {
        int errno = Marshal.GetLastPInvokeError();
        return new IOException($"{what}: {Marshal.GetPInvokeErrorMessage(errno)}", errno);
    }
}
