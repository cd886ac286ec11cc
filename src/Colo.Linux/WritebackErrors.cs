using System.Collections.Concurrent;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Since 5.8, Linux reports a failed writeback a second time, to the first syncfs of that file system. So a process can learn of an error
/// that the fsync of a dead process has consumed.
/// </summary>
internal static class WritebackErrors
{
    /// <summary>One check of a device covers all flushes of the former process.</summary>
    private static readonly ConcurrentDictionary<(uint Major, uint Minor), Lazy<bool>> Failed = new();

    /// <summary>Flushes the whole file system of the path. True if any of its files has lost data, or if in doubt.</summary>
    public static bool ExistOn(string path)
    {
        using FileDescriptor file = new(Libc.Open(path, Constants.O_RDONLY | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0));
        if (file.IsInvalid || file.Stat(out StatxBuffer stat) != 0)
        {
            return true;
        }

        return Failed.GetOrAdd((stat.FileDeviceMajor, stat.FileDeviceMinor), new Lazy<bool>(() => Libc.Syncfs(file) < 0)).Value;
    }
}
