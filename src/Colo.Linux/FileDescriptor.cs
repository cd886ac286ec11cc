using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// A file descriptor whose calls return a status. Continues partial transfers and retries on EINTR. It closes only after the last call
/// has returned, so no call can use a recycled descriptor number.
/// </summary>
internal sealed unsafe class FileDescriptor : SafeHandle
{
    /// <summary>Block-aligned, and below the limit of Linux for one call.</summary>
    private const int MaxTransferBytes = 1 << 30;

    /// <summary>Smaller pieces slow down large writes. Larger ones slow down the small writes that follow.</summary>
    private const int SmallFolioBytes = 64 << 10;

    private int maxWriteBytes = MaxTransferBytes;

    public FileDescriptor(int fd)
        : base(-1, ownsHandle: true) => SetHandle(fd);

    public override bool IsInvalid => handle == -1;

    private int Number => (int)handle;

    /// <summary>Keeps the descriptor open for one call. Returns false once it is closed. Pair with <see cref="Exit"/>.</summary>
    public bool TryEnter()
    {
        bool entered = false;
        try
        {
            DangerousAddRef(ref entered);
        }
        catch (ObjectDisposedException)
        {
            return false;
        }

        return entered;
    }

    public void Exit() => DangerousRelease();

    /// <summary>
    /// Large writes and read-ahead put large folios into the page cache. On recent kernels, each 4 KiB write on ext4 then walks a whole
    /// folio, which takes several times longer. So this splits writes and turns read-ahead off. A guest has a read-ahead of its own.
    /// </summary>
    public void AvoidLargeFolios()
    {
        maxWriteBytes = SmallFolioBytes;
        _ = Libc.PosixFadvise(Number, 0, 0, Constants.POSIX_FADV_RANDOM);
    }

    /// <summary>Never waits for a disk. Returns the number of bytes that were in the page cache, or a negative errno.</summary>
    public int ReadCached(long offsetBytes, Span<byte> destination)
    {
        fixed (byte* start = destination)
        {
            IoVector vector = new() { Base = start, Length = (nuint)destination.Length };
            nint read = Libc.Preadv2(Number, &vector, 1, offsetBytes, Constants.RWF_NOWAIT);
            return read >= 0 ? (int)read : -Marshal.GetLastPInvokeError();
        }
    }

    public BlockStatus Read(long offsetBytes, Span<byte> destination)
    {
        fixed (byte* start = destination)
        {
            int done = 0;
            while (done < destination.Length)
            {
                nint read = Libc.Pread(Number, start + done, Math.Min(destination.Length - done, MaxTransferBytes), offsetBytes + done);
                if (read == 0)
                {
                    // Another process truncated the file.
                    return BlockStatus.IoError;
                }

                if (read < 0 && Failed(out BlockStatus status))
                {
                    return status;
                }

                done += Math.Max(0, (int)read);
            }
        }

        return BlockStatus.Ok;
    }

    public BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source)
    {
        fixed (byte* start = source)
        {
            int done = 0;
            while (done < source.Length)
            {
                nint written = Libc.Pwrite(Number, start + done, Math.Min(source.Length - done, maxWriteBytes), offsetBytes + done);
                if (written < 0 && Failed(out BlockStatus status))
                {
                    return status;
                }

                done += Math.Max(0, (int)written);
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Writes through to stable storage (RWF_DSYNC).</summary>
    public BlockStatus WriteThrough(long offsetBytes, ReadOnlySpan<byte> source)
    {
        fixed (byte* start = source)
        {
            int done = 0;
            while (done < source.Length)
            {
                IoVector vector = new() { Base = start + done, Length = (nuint)Math.Min(source.Length - done, MaxTransferBytes) };
                nint written = Libc.Pwritev2(Number, &vector, 1, offsetBytes + done, Constants.RWF_DSYNC);
                if (written < 0 && Failed(out BlockStatus status))
                {
                    return status;
                }

                done += Math.Max(0, (int)written);
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Never retries, because the kernel reports a lost page only once.</summary>
    public BlockStatus SyncData() => Result(Libc.Fdatasync(Number));

    public bool IsDeletedOrShorterThan(long lengthBytes)
    {
        // Querying timestamps would make the next write update them.
        const uint Mask = Constants.STATX_NLINK | Constants.STATX_SIZE;
        StatxBuffer stat;
        return Libc.Statx(Number, string.Empty, Constants.AT_EMPTY_PATH, Mask, &stat) == 0
            && (stat.Mask & Mask) == Mask
            && (stat.Links == 0 || (long)stat.Size < lengthBytes);
    }

    public BlockStatus SyncAll() => DiskCache.Sync(this) is not 0 and int errno ? Errno.ToStatus(errno) : BlockStatus.Ok;

    /// <summary>Drops the clean pages of a range. A length of 0 means up to the end of the file.</summary>
    public void DropCache(long offsetBytes = 0, long lengthBytes = 0) =>
        _ = Libc.PosixFadvise(Number, offsetBytes, lengthBytes, Constants.POSIX_FADV_DONTNEED);

    /// <summary>
    /// After a failed writeback of new blocks, ext4 fails their reads until a remount (seen with Linux 7.3). After a sync, only these
    /// blocks still have FIEMAP_EXTENT_DELALLOC. This method punches them and ignores errors. Nothing may write to the file meanwhile.
    /// </summary>
    public void PunchLostBlocks()
    {
        if (FileSystemMagic() != Constants.EXT4_SUPER_MAGIC)
        {
            return;
        }

        Fiemap map = new() { Length = long.MaxValue, Flags = Constants.FIEMAP_FLAG_SYNC, Capacity = 1 };
        while (Libc.Ioctl(Number, Constants.FS_IOC_FIEMAP, &map) == 0 && map.Found == 1)
        {
            BlockRange extent = new(map.ExtentStart, map.ExtentLength);
            if ((map.ExtentFlags & Constants.FIEMAP_EXTENT_DELALLOC) != 0)
            {
                _ = Allocate(Constants.FALLOC_FL_PUNCH_HOLE | Constants.FALLOC_FL_KEEP_SIZE, extent);
            }

            map.Start = extent.End;
        }
    }

    public BlockStatus SetLength(long lengthBytes)
    {
        int result;
        do
        {
            result = Libc.Ftruncate(Number, lengthBytes);
        }
        while (result < 0 && Marshal.GetLastPInvokeError() == Errno.EINTR);

        return Result(result);
    }

    public BlockStatus Allocate(int mode, BlockRange range)
    {
        int result;
        do
        {
            result = Libc.Fallocate(Number, mode, range.Offset, range.Length);
        }
        while (result < 0 && Marshal.GetLastPInvokeError() == Errno.EINTR);

        return Result(result);
    }

    /// <summary>Returns the offset of the next data or hole, or a negative errno.</summary>
    public long Seek(long offsetBytes, int whence)
    {
        // The file position itself is never used (every transfer names its offset), so concurrent seeks cannot disturb anything.
        long found = Libc.Lseek(Number, offsetBytes, whence);
        return found >= 0 ? found : -Marshal.GetLastPInvokeError();
    }

    public BlockStatus DiscardBlocks(BlockRange range)
    {
        ulong* arguments = stackalloc ulong[] { (ulong)range.Offset, (ulong)range.Length };
        return Result(Libc.Ioctl(Number, Constants.BLKDISCARD, arguments));
    }

    public long BlockDeviceLength()
    {
        ulong length = 0;
        return Libc.Ioctl(Number, Constants.BLKGETSIZE64, &length) < 0 ? -Marshal.GetLastPInvokeError() : (long)length;
    }

    public int LogicalBlockBytes()
    {
        int size = 0;
        return Libc.Ioctl(Number, Constants.BLKSSZGET, &size) < 0 ? -Marshal.GetLastPInvokeError() : size;
    }

    /// <summary>0 or an errno.</summary>
    public int Stat(out StatxBuffer result)
    {
        fixed (StatxBuffer* buffer = &result)
        {
            const uint Mask = Constants.STATX_BASIC_STATS | Constants.STATX_BTIME | Constants.STATX_DIOALIGN;
            return Libc.Statx(Number, string.Empty, Constants.AT_EMPTY_PATH, Mask, buffer) < 0 ? Marshal.GetLastPInvokeError() : 0;
        }
    }

    /// <summary>Returns 0 if fstatfs fails.</summary>
    public long FileSystemMagic()
    {
        StatfsBuffer result = default;
        return Libc.Fstatfs(Number, &result) < 0 ? 0 : result.Type;
    }

    /// <summary>Takes an OFD lock on the whole file. Returns 0 or the errno (EAGAIN or EACCES if it is already locked).</summary>
    public int TryLock(bool exclusive)
    {
        FileLock wanted = new() { Type = exclusive ? Constants.F_WRLCK : Constants.F_RDLCK };
        return Libc.Fcntl(Number, Constants.F_OFD_SETLK, &wanted) < 0 ? Marshal.GetLastPInvokeError() : 0;
    }

    /// <summary>Returns the PID that holds a conflicting lock, or null. The kernel reports none for OFD locks.</summary>
    public int? LockHolder(bool exclusive)
    {
        FileLock query = new() { Type = exclusive ? Constants.F_WRLCK : Constants.F_RDLCK };
        bool known = Libc.Fcntl(Number, Constants.F_OFD_GETLK, &query) >= 0 && query.Type != Constants.F_UNLCK && query.Pid > 0;
        return known ? query.Pid : null;
    }

    /// <summary>
    /// Unlocks before it closes. A child process has a copy of every descriptor from its fork until its exec, and a lock lives until the
    /// last copy is closed.
    /// </summary>
    protected override bool ReleaseHandle()
    {
        FileLock none = new() { Type = Constants.F_UNLCK };
        _ = Libc.Fcntl((int)handle, Constants.F_OFD_SETLK, &none);
        return Libc.Close((int)handle) == 0;
    }

    private static bool Failed(out BlockStatus status)
    {
        int errno = Marshal.GetLastPInvokeError();
        status = Errno.ToStatus(errno);
        return errno != Errno.EINTR;
    }

    private static BlockStatus Result(int result) =>
        result < 0 ? Errno.ToStatus(Marshal.GetLastPInvokeError()) : BlockStatus.Ok;
}
