using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Identifies a file by inode and birth time, which change if it is copied, restored or recreated. The device number is ignored, because
/// it can change with a reboot.
/// </summary>
/// <param name="Name">An opaque ID that is stable across reboots.</param>
/// <param name="ChangedMicroseconds">mtime, since 1970.</param>
/// <param name="TouchedMicroseconds">ctime, since 1970. No program can set it back.</param>
public sealed record FileIdentity(string Name, long ChangedMicroseconds, long TouchedMicroseconds)
{
    private const long MicrosecondsPerSecond = 1_000_000;
    private const long NanosecondsPerMicrosecond = 1000;

    public static FileIdentity Of(string path) => Stat(path, sync: false);

    /// <summary>Syncs the file first, so that the result stays valid after a power cut.</summary>
    public static FileIdentity Settled(string path) => Stat(path, sync: true);

    private static FileIdentity Stat(string path, bool sync)
    {
        int fd = Libc.Open(path, Constants.O_RDONLY | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            int error = Marshal.GetLastPInvokeError();
            throw Failed(path, error == Errno.ENOENT ? "does not exist" : "cannot be opened", error);
        }

        using FileDescriptor descriptor = new(fd);
        if (sync && descriptor.SyncAll() is var status and not BlockStatus.Ok)
        {
            throw new IOException($"{path}: cannot be synced: {status}");
        }

        int errno = descriptor.Stat(out StatxBuffer stat);
        return errno == 0
            ? new(NameOf(stat), Microseconds(stat.ChangedSeconds, stat.ChangedNanoseconds),
                Microseconds(stat.TouchedSeconds, stat.TouchedNanoseconds))
            : throw Failed(path, "statx failed", errno);
    }

    private static string NameOf(in StatxBuffer stat) => (stat.Mask & Constants.STATX_BTIME) != 0
        ? string.Create(CultureInfo.InvariantCulture, $"inode {stat.Inode} of {Microseconds(stat.BirthSeconds, stat.BirthNanoseconds)}")
        : string.Create(CultureInfo.InvariantCulture, $"inode {stat.Inode}");

    private static long Microseconds(long seconds, uint nanoseconds) =>
        (seconds * MicrosecondsPerSecond) + (nanoseconds / NanosecondsPerMicrosecond);

    private static IOException Failed(string path, string what, int errno) =>
        new($"{path}: {what} ({Marshal.GetPInvokeErrorMessage(errno)})");
}
