using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Open file description (OFD) locks on whole files. They also conflict with a second open in the same process and with QEMU's image
/// locks. The kernel releases them on close, including after SIGKILL.
/// </summary>
internal static class FileLocks
{
    /// <summary>
    /// A process that is killed while it starts a child leaves its locks to the child until exec. That takes milliseconds, or longer under
    /// load.
    /// </summary>
    private static readonly TimeSpan LockTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMilliseconds(10);

    public static void Take(FileDescriptor descriptor, string path, bool exclusive)
    {
        long start = Stopwatch.GetTimestamp();
        int errno = descriptor.TryLock(exclusive);
        while (errno is Errno.EAGAIN or Errno.EACCES && Stopwatch.GetElapsedTime(start) < LockTimeout)
        {
            Thread.Sleep(RetryInterval);
            errno = descriptor.TryLock(exclusive);
        }

        if (errno == 0)
        {
            return;
        }

        if (errno is not (Errno.EAGAIN or Errno.EACCES))
        {
            throw new FileOpenException(
                FileOpenError.Other, path,
                $"cannot be locked ({Marshal.GetPInvokeErrorMessage(errno)}). Its file system must support OFD locks");
        }

        int? holder = descriptor.LockHolder(exclusive) ?? FindHolder(descriptor);
        throw new FileOpenException(FileOpenError.Locked, path, Describe(exclusive, holder));
    }

    private static string Describe(bool exclusive, int? holder)
    {
        string by = holder switch
        {
            null => "an unknown process, perhaps in another container",
            int pid when pid == Environment.ProcessId => $"this process (pid {pid})",
            int pid => $"process {pid}",
        };
        return $"is locked by {by}. Retry after {(exclusive ? "that process" : "the writer")} has closed it";
    }

    /// <summary>The kernel names no process for an OFD lock, but lists each lock with the descriptor it belongs to.</summary>
    private static int? FindHolder(FileDescriptor descriptor)
    {
        if (descriptor.Stat(out StatxBuffer stat) != 0)
        {
            return null;
        }

        string file = string.Create(
            CultureInfo.InvariantCulture, $" {stat.FileDeviceMajor:x2}:{stat.FileDeviceMinor:x2}:{stat.Inode} ");
        foreach (string process in Directory.EnumerateDirectories("/proc"))
        {
            if (int.TryParse(Path.GetFileName(process), CultureInfo.InvariantCulture, out int pid) && HasLock(process, file))
            {
                return pid;
            }
        }

        return null;
    }

    private static bool HasLock(string process, string file)
    {
        try
        {
            return Directory.EnumerateFiles(Path.Combine(process, "fdinfo")).Any(info => ListsLock(info, file));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The process has exited or belongs to another user.
            return false;
        }
    }

    private static bool ListsLock(string fdinfo, string file)
    {
        try
        {
            return File.ReadLines(fdinfo)
                .Any(line => line.StartsWith("lock:", StringComparison.Ordinal) && line.Contains(file, StringComparison.Ordinal));
        }
        catch (IOException)
        {
            // This descriptor was just closed. Another one may hold the lock.
            return false;
        }
    }
}
