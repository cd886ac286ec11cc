using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

public static class Paths
{
    /// <summary>
    /// True for a file or directory. <see cref="File.Exists"/> returns false after any error, so a failing disk would look like a missing
    /// file.
    /// </summary>
    /// <exception cref="IOException">The answer is unknown.</exception>
    public static bool Exists(string path)
    {
        try
        {
            File.GetAttributes(path);
            return true;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
        catch (UnauthorizedAccessException e)
        {
            throw new IOException(e.Message, e);
        }
    }

    /// <summary>The space that a file takes, without its holes. 0 if it does not exist or belongs to another user.</summary>
    /// <exception cref="IOException">The answer is unknown.</exception>
    public static long AllocatedBytes(string path)
    {
        int fd = Libc.Open(path, Constants.O_RDONLY | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            int error = Marshal.GetLastPInvokeError();
            return error is Errno.ENOENT or Errno.EACCES ? 0 : throw Failed(path, error);
        }

        using FileDescriptor descriptor = new(fd);
        int errno = descriptor.Stat(out StatxBuffer stat);
        return errno == 0 ? (long)stat.Blocks512 * 512 : throw Failed(path, errno);
    }

    private static IOException Failed(string path, int errno) => new($"{path}: {Marshal.GetPInvokeErrorMessage(errno)}");
}
