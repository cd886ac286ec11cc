using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

public static class LogFile
{
    /// <summary>Frees all but the end of a file that another process writes. Does nothing if the filesystem cannot punch holes.</summary>
    public static void KeepEnd(string path, int bytes)
    {
        using SafeFileHandle? file = PrivateFile.TryOpenRegular(path);
        if (file is not null && RandomAccess.GetLength(file) - bytes is > 0 and var former)
        {
            _ = Libc.Fallocate((int)file.DangerousGetHandle(), Constants.FALLOC_FL_PUNCH_HOLE | Constants.FALLOC_FL_KEEP_SIZE, 0, former);
        }
    }
}
