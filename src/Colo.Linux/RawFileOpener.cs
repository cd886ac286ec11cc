using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

internal static class RawFileOpener
{
    private const int MaxWorkersAllowed = 64;

    /// <summary>Used if the kernel reports no block size. No common disk has larger blocks.</summary>
    private const int AssumedBlockBytes = 4096;

    public static RawFile Open(string path, RawFileOptions options)
    {
        // O_NONBLOCK prevents a FIFO from blocking the open. O_EXCL without O_CREAT rejects a block device that is mounted or opened
        // exclusively. Regular files ignore both.
        int access = options.ReadOnly ? Constants.O_RDONLY : Constants.O_RDWR | Constants.O_EXCL;
        return OpenWith(path, options, access | Constants.O_NONBLOCK, static _ => { });
    }

    public static RawFile Create(string path, long lengthBytes, bool preallocate, RawFileOptions options)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(lengthBytes);
        if (options.ReadOnly)
        {
            throw new ArgumentException("a new file cannot be read-only", nameof(options));
        }

        bool created = false;
        try
        {
            return OpenWith(path, options, Constants.O_RDWR | Constants.O_CREAT | Constants.O_EXCL, descriptor =>
            {
                created = true;
                SetInitialLength(descriptor, path, lengthBytes, preallocate);
            });
        }
        catch (FileOpenException) when (created)
        {
            _ = Libc.Unlink(path);
            throw;
        }
    }

    private static RawFile OpenWith(string path, RawFileOptions options, int flags, Action<FileDescriptor> afterLock)
    {
        if (options.MaxWorkers is < 1 or > MaxWorkersAllowed)
        {
            throw new ArgumentOutOfRangeException(nameof(options), options.MaxWorkers, $"MaxWorkers: 1 to {MaxWorkersAllowed}");
        }

        string fullPath = Path.GetFullPath(path);
        int fd = Libc.Open(fullPath, flags | Constants.O_CLOEXEC | (options.DirectIo ? Constants.O_DIRECT : 0), PrivateFile.Mode);
        if (fd < 0)
        {
            throw OpenFailed(fullPath, options, Marshal.GetLastPInvokeError());
        }

        FileDescriptor descriptor = new(fd);
        try
        {
            // Check the type before locking, because unrelated programs lock files such as /dev/null.
            RequireFileOrBlockDevice(descriptor, fullPath);
            if (options.Lock)
            {
                FileLocks.Take(descriptor, fullPath, exclusive: !options.ReadOnly);
            }

            afterLock(descriptor);
            options.FlushNote?.Recover(descriptor);
            if (!options.DirectIo && descriptor.FileSystemMagic() == Constants.EXT4_SUPER_MAGIC)
            {
                descriptor.AvoidLargeFolios();
            }

            FileFacts facts = Probe(descriptor, fullPath, options);
            int witness = Libc.Open(fullPath, Constants.O_RDONLY | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0);
            return witness < 0
                ? throw OpenFailed(fullPath, options, Marshal.GetLastPInvokeError())
                : new RawFile(descriptor, new(witness), facts, options);
        }
        catch
        {
            descriptor.Dispose();
            throw;
        }
    }

    private static void SetInitialLength(FileDescriptor descriptor, string path, long lengthBytes, bool preallocate)
    {
        BlockStatus status = descriptor.SetLength(lengthBytes);
        if (status == BlockStatus.Ok && preallocate && lengthBytes > 0)
        {
            status = descriptor.Allocate(0, new BlockRange(0, lengthBytes));
        }

        if (status == BlockStatus.Ok)
        {
            status = descriptor.SyncAll();
        }

        if (status == BlockStatus.Ok)
        {
            status = Directories.Sync(Path.GetDirectoryName(Path.GetFullPath(path))!);
        }

        if (status != BlockStatus.Ok)
        {
            throw new FileOpenException(
                status == BlockStatus.NoSpace ? FileOpenError.NoSpace : FileOpenError.Other,
                path,
                $"cannot be created with {lengthBytes} bytes{(preallocate ? ", preallocated" : string.Empty)}: {status}");
        }
    }

    private static void RequireFileOrBlockDevice(FileDescriptor descriptor, string path)
    {
        if (KindOf(Stat(descriptor, path)) is not (Constants.S_IFREG or Constants.S_IFBLK))
        {
            throw new FileOpenException(FileOpenError.NotADisk, path, "is neither a regular file nor a block device");
        }
    }

    private static StatxBuffer Stat(FileDescriptor descriptor, string path)
    {
        int errno = descriptor.Stat(out StatxBuffer stat);
        return errno == 0 ? stat : throw Failed(FileOpenError.Other, path, "statx failed", errno);
    }

    private static int KindOf(in StatxBuffer stat) => stat.Mode & Constants.S_IFMT;

    private static FileFacts Probe(FileDescriptor descriptor, string path, RawFileOptions options)
    {
        StatxBuffer stat = Stat(descriptor, path);
        bool isBlockDevice = KindOf(stat) == Constants.S_IFBLK;
        long length = isBlockDevice ? descriptor.BlockDeviceLength() : (long)stat.Size;
        int block = LogicalBlockBytes(descriptor, stat, isBlockDevice, options.DirectIo);
        if (options.DirectIo && length % block != 0)
        {
            throw new FileOpenException(
                FileOpenError.BadLength,
                path,
                $"is {length} bytes long. O_DIRECT needs a multiple of {block} bytes here (grow it to {(length / block + 1) * block})");
        }

        return new FileFacts(
            path,
            isBlockDevice,
            options.ReadOnly,
            options.DirectIo ? ReadPath.Direct : ReadPathOf(descriptor),
            length,
            block,
            stat.DirectMemoryAlignment > 0 ? (int)stat.DirectMemoryAlignment : block,
            Math.Max(AssumedBlockBytes, block),
            !options.ReadOnly && (isBlockDevice ? BlockQueue.CanZeroAndDiscard(stat) : CanPunchHoles(descriptor, length)));
    }

    private static int LogicalBlockBytes(FileDescriptor descriptor, StatxBuffer stat, bool isBlockDevice, bool directIo)
    {
        if (isBlockDevice && descriptor.LogicalBlockBytes() is > 0 and int sector)
        {
            return sector;
        }

        // Linux before 6.1 does not report the O_DIRECT alignment.
        return directIo && stat.DirectOffsetAlignment > 0 ? (int)stat.DirectOffsetAlignment : AssumedBlockBytes;
    }

    /// <summary>Reads one byte to test for RWF_NOWAIT. That also works on an empty file.</summary>
    private static ReadPath ReadPathOf(FileDescriptor descriptor)
    {
        if (descriptor.FileSystemMagic() is Constants.TMPFS_MAGIC or Constants.RAMFS_MAGIC)
        {
            return ReadPath.InMemory;
        }

        return descriptor.ReadCached(0, stackalloc byte[1]) is -Errno.EOPNOTSUPP or -Errno.ENOSYS or -Errno.EINVAL
            ? ReadPath.Worker
            : ReadPath.TryCached;
    }

    /// <summary>Punches a hole past the end of the file, where it destroys no data.</summary>
    private static bool CanPunchHoles(FileDescriptor descriptor, long lengthBytes) => descriptor.Allocate(
        Constants.FALLOC_FL_PUNCH_HOLE | Constants.FALLOC_FL_KEEP_SIZE,
        new BlockRange((lengthBytes / AssumedBlockBytes + 1) * AssumedBlockBytes, AssumedBlockBytes)) == BlockStatus.Ok;

    private static FileOpenException OpenFailed(string path, RawFileOptions options, int errno) => errno switch
    {
        Errno.ENOENT or Errno.ENOTDIR => Failed(FileOpenError.NotFound, path, "does not exist", errno),
        Errno.EEXIST => Failed(FileOpenError.AlreadyExists, path, "already exists", errno),
        Errno.EISDIR or Errno.ENXIO => Failed(FileOpenError.NotADisk, path, "is neither a regular file nor a block device", errno),
        Errno.EBUSY => Failed(FileOpenError.Busy, path, "is in use by the kernel (mounted?) or held exclusively by another process", errno),
        Errno.ENOSPC or Errno.EDQUOT => Failed(FileOpenError.NoSpace, path, "there is no space to create it", errno),
        Errno.EPERM or Errno.EACCES or Errno.EROFS =>
            Failed(FileOpenError.AccessDenied, path, options.ReadOnly ? "is not readable" : "is not writable", errno),
        Errno.EINVAL when options.DirectIo =>
            Failed(FileOpenError.DirectIoUnsupported, path, "its file system refuses O_DIRECT. Open it through the page cache", errno),
        _ => Failed(FileOpenError.Other, path, "cannot be opened", errno),
    };

    private static FileOpenException Failed(FileOpenError error, string path, string cause, int errno) =>
        new(error, path, $"{cause} ({Marshal.GetPInvokeErrorMessage(errno)})");
}

/// <summary>Reads the limits of a block device from /sys. Probing the device would change its data.</summary>
internal static class BlockQueue
{
    public static bool CanZeroAndDiscard(StatxBuffer stat) =>
        Limit(stat, "discard_max_bytes") > 0 && Limit(stat, "write_zeroes_max_bytes") > 0;

    /// <summary>A partition uses the queue of its disk, one directory up.</summary>
    private static long Limit(StatxBuffer stat, string name)
    {
        string device = string.Create(CultureInfo.InvariantCulture, $"/sys/dev/block/{stat.RdevMajor}:{stat.RdevMinor}");
        foreach (string queue in new[] { "queue", "../queue" })
        {
            // Resolve the link first, because .NET would resolve ".." textually.
            string real = Directory.ResolveLinkTarget(device, returnFinalTarget: true)?.FullName ?? device;
            string path = Path.Combine(real, queue, name);
            if (File.Exists(path))
            {
                return long.Parse(File.ReadAllText(path).AsSpan().Trim(), CultureInfo.InvariantCulture);
            }
        }

        return 0;
    }
}
