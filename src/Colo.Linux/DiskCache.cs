using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// The write cache of a disk, which all files of its file system share. A disk that fails to flush it may have discarded writes of any
/// file. Linux reports that only to the call that sent the flush, so this class notifies the other files of the process.
/// </summary>
/// <remarks>Every I/O error of a sync counts, also a failed writeback. A disk that resets fails writes and flushes alike.</remarks>
public sealed class DiskCache
{
    private static readonly ConcurrentDictionary<(uint Major, uint Minor), DiskCache> ByDevice = new();

    private readonly Lock gate = new();
    private long failedFlushes;

    internal DiskCache()
    {
    }

    /// <summary>Raised on the thread whose flush has failed.</summary>
    internal event Action? FlushFailed;

    /// <summary>Counted since the start of this process.</summary>
    public long FailedFlushes => Interlocked.Read(ref failedFlushes);

    /// <summary>Finds the disk that stores the path. Returns a cache that never fails if the path cannot be read.</summary>
    public static DiskCache Of(string path) => Of(Constants.AT_FDCWD, path);

    /// <summary>For files that are not a <see cref="RawFile"/>. Call it after their flush.</summary>
    /// <param name="failedFlushesAtWrite"><see cref="FailedFlushes"/> from before the first write that the flush covers.</param>
    /// <exception cref="IOException">These writes may be lost.</exception>
    public void RequireNoFailureSince(long failedFlushesAtWrite, string path)
    {
        WaitForErrors();
        if (FailedFlushes != failedFlushesAtWrite)
        {
            throw new IOException($"{path}: written data may be lost, because the disk has failed to flush its cache", Errno.EIO);
        }
    }

    internal static DiskCache Of(SafeHandle file) => Of((int)file.DangerousGetHandle(), "");

    /// <summary>An fsync that passes an I/O error on to the other files.</summary>
    /// <returns>0 or an errno.</returns>
    internal static int Sync(SafeHandle file)
    {
        int errno;
        do
        {
            errno = Libc.Fsync(file) < 0 ? Marshal.GetLastPInvokeError() : 0;
        }
        while (errno == Errno.EINTR);

        if (errno != 0 && Errno.ToStatus(errno) == BlockStatus.IoError)
        {
            Of(file).NoteFailedFlush();
        }

        return errno;
    }

    /// <summary>Call this at once after a sync has returned an I/O error.</summary>
    internal void NoteFailedFlush()
    {
        lock (gate)
        {
            Interlocked.Increment(ref failedFlushes);
            FlushFailed?.Invoke();
        }
    }

    /// <summary>Returns when the errors that other threads are noting have been passed on.</summary>
    internal void WaitForErrors()
    {
        gate.Enter();
        gate.Exit();
    }

    private static unsafe DiskCache Of(int descriptor, string path)
    {
        StatxBuffer stat;
        if (Libc.Statx(descriptor, path, Constants.AT_EMPTY_PATH | Constants.AT_STATX_DONT_SYNC, Constants.STATX_TYPE, &stat) < 0)
        {
            return new();
        }

        bool isBlockDevice = (stat.Mode & Constants.S_IFMT) == Constants.S_IFBLK;
        return ByDevice.GetOrAdd(
            isBlockDevice ? (stat.RdevMajor, stat.RdevMinor) : (stat.FileDeviceMajor, stat.FileDeviceMinor), static _ => new());
    }
}
