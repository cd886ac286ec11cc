using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Devices;

/// <summary>A loop device. It outlives the process that attached its file.</summary>
public readonly record struct LoopDevice(int Number)
{
    /// <summary>The size of a pin: a read-only loop device whose only purpose is to keep another one open.</summary>
    public const int PinBytes = 512;

    /// <summary>
    /// The queue of a loop device has no priorities, so a write waits for all requests before it. By default it holds 128 requests of
    /// more than 1 MiB, which is room for all dirty pages. These two limits shorten it to 2 MiB.
    /// </summary>
    private const int QueueRequests = 32;

    private const int QueueRequestKib = 64;

    /// <summary>The default of nr_requests.</summary>
    private const int DefaultQueueRequests = 128;

    /// <summary>The kernel answers EBUSY while another process changes the same queue, which takes milliseconds.</summary>
    private const int BusyQueueAttempts = 50;

    private const int BusyQueuePauseMilliseconds = 10;

    /// <summary>The default of max_ratio.</summary>
    private const int AllPercent = 100;

    /// <summary>
    /// A change of the queue waits for the device's requests, and cannot be killed. So the queue changes only while no file is attached,
    /// and no other thread attaches one meanwhile.
    /// </summary>
    private static readonly Lock QueueChange = new();

    public string Path => string.Create(CultureInfo.InvariantCulture, $"/dev/loop{Number}");

    /// <summary>The path of the attached file in its own file system, as losetup shows it. Null: no file is attached.</summary>
    public string? BackingFile => ReadAttribute("loop/backing_file");

    /// <summary>Opens no device. The kernel counts in sectors of 512 bytes, whatever the block size is.</summary>
    public long LengthBytes => long.Parse(ReadAttribute("size") ?? "0", CultureInfo.InvariantCulture) * 512;

    /// <summary>False if the kernel has rejected the limits that <see cref="TryAttach"/> sets.</summary>
    public bool HasShortQueue => IsAtMost("queue/nr_requests", QueueRequests) && IsAtMost("queue/max_sectors_kb", QueueRequestKib);

    private bool IsReadOnly => ReadAttribute("ro") == "1";

    private string WritebackSettings => string.Create(CultureInfo.InvariantCulture, $"/sys/class/bdi/7:{Number}");

    private bool HasStrictLimit => File.Exists(WritebackSettings + "/strict_limit");

    /// <returns>Null if the path is not /dev/loopN.</returns>
    public static LoopDevice? FromPath(string? path)
    {
        const string Prefix = "/dev/loop";
        return path is not null && path.StartsWith(Prefix, StringComparison.Ordinal)
            && int.TryParse(path.AsSpan(Prefix.Length), NumberStyles.None, CultureInfo.InvariantCulture, out int number)
                ? new LoopDevice(number)
                : null;
    }

    /// <summary>Another process may take the returned device first.</summary>
    /// <exception cref="IOException">The kernel has no loop devices, or this user may not use them.</exception>
    public static unsafe LoopDevice FindFree()
    {
        using SafeFileHandle control = Open("/dev/loop-control");
        int number = Libc.Ioctl(control, Constants.LOOP_CTL_GET_FREE, null);
        return number >= 0 ? new LoopDevice(number) : throw Errno.LastError("there is no free loop device");
    }

    /// <summary>Also shortens the device's queue, until <see cref="RestoreQueue"/>.</summary>
    /// <param name="file">May be closed afterwards.</param>
    /// <param name="blockBytes">The logical block size: a power of two from 512 to the page size.</param>
    /// <param name="maxDirtyBytes">How much written data of this device may wait in the page cache. Linux before 6.2 knows only a share
    /// of all dirty pages. The device then gets the smallest.</param>
    /// <returns>False: another process uses the device.</returns>
    /// <exception cref="IOException">Also if /sys is read-only.</exception>
    public unsafe bool TryAttach(SafeFileHandle file, int blockBytes, long maxDirtyBytes)
    {
        using SafeFileHandle device = Open(Path);
        LoopConfig config = new()
        {
            File = (uint)file.DangerousGetHandle(), BlockBytes = (uint)blockBytes, Flags = Constants.LO_FLAGS_DIRECT_IO,
        };
        lock (QueueChange)
        {
            if (BackingFile is not null)
            {
                return false;
            }

            SetQueue(QueueRequests, QueueRequestKib);
            if (Libc.Ioctl(device, Constants.LOOP_CONFIGURE, &config) < 0)
            {
                return Marshal.GetLastPInvokeError() == Errno.EBUSY ? false : throw Errno.LastError($"{Path}: no file can be attached");
            }
        }

        try
        {
            LimitDirtyPages(maxDirtyBytes);
            return true;
        }
        catch
        {
            _ = Libc.Ioctl(device, Constants.LOOP_CLR_FD, null);
            throw;
        }
    }

    /// <summary>If the device is open, the kernel detaches the file at the last close. Succeeds if no file is attached.</summary>
    public unsafe void Detach()
    {
        UnlimitDirtyPages();
        using SafeFileHandle device = Open(Path);
        if (Libc.Ioctl(device, Constants.LOOP_CLR_FD, null) < 0 && Marshal.GetLastPInvokeError() != Errno.ENXIO)
        {
            throw Errno.LastError($"{Path}: the file cannot be detached");
        }
    }

    /// <summary>Call it after the detach, or the device's next user gets the short queue. Skips a device that has a file.</summary>
    public void RestoreQueue()
    {
        lock (QueueChange)
        {
            if (BackingFile is null && ReadAttribute("queue/max_hw_sectors_kb") is { } largest)
            {
                SetQueue(DefaultQueueRequests, long.Parse(largest, CultureInfo.InvariantCulture));
            }
        }
    }

    /// <summary>Call it before another program detaches the device. The device would keep the limit for its next user.</summary>
    public void UnlimitDirtyPages()
    {
        if (HasStrictLimit)
        {
            Write("strict_limit", 0);
        }

        Write("max_ratio", AllPercent);
    }

    public bool HasPin() => FindReaders().Any(reader => reader.LengthBytes == PinBytes);

    public IReadOnlyList<LoopDevice> FindReadOnlyViews() => [.. FindReaders().Where(reader => reader.LengthBytes != PinBytes)];

    /// <summary>The views and pins, and those of the views, in the order in which they can be detached.</summary>
    public IReadOnlyList<LoopDevice> FindDependents() => [.. FindReaders().SelectMany(reader => reader.FindReaders().Append(reader))];

    /// <summary>The read-only loop devices whose file is this device. Does not open this device.</summary>
    private IReadOnlyList<LoopDevice> FindReaders()
    {
        // The kernel shows "/loop3" instead of "/dev/loop3" after the mount namespace that attached the view has ended.
        string[] names = [Path, Path["/dev".Length..]];
        return
        [
            .. Directory.EnumerateFileSystemEntries("/sys/block", "loop*")
                .Select(entry => FromPath("/dev/" + System.IO.Path.GetFileName(entry))).OfType<LoopDevice>()
                .Where(view => view.BackingFile is { } file && names.Contains(file, StringComparer.Ordinal) && view.IsReadOnly)
                .Where(IsFileOf),
        ];
    }

    /// <summary>The name proves nothing, because any reader of a view can replace its file by one that has the same name.</summary>
    private unsafe bool IsFileOf(LoopDevice view)
    {
        // struct loop_info64 has 29 words. The third is the device number of the file, or 0 for a regular file.
        ulong* status = stackalloc ulong[29];
        using SafeFileHandle opened = Open(view.Path, Constants.O_RDONLY);
        if (Libc.Ioctl(opened, Constants.LOOP_GET_STATUS64, status) < 0)
        {
            return Marshal.GetLastPInvokeError() == Errno.ENXIO ? false : throw Errno.LastError($"{view.Path}: its file is unknown");
        }

        (ulong major, ulong minor) = ((status[2] >> 8) & 0xfff, (status[2] & 0xff) | ((status[2] >> 12) & 0xfff00));
        return ReadAttribute("dev") == string.Create(CultureInfo.InvariantCulture, $"{major}:{minor}");
    }

    private void SetQueue(int requests, long requestKib)
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                Set("queue/max_sectors_kb", requestKib);
                Set("queue/nr_requests", requests);
                return;
            }
            catch (IOException e) when (e.HResult == Errno.EBUSY && attempt < BusyQueueAttempts)
            {
                Thread.Sleep(BusyQueuePauseMilliseconds);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The device was removed, or the module was loaded with a smaller hw_queue_depth. A device works with any queue.
                return;
            }
        }
    }

    private void LimitDirtyPages(long bytes)
    {
        if (HasStrictLimit)
        {
            Write("strict_limit", 1);
            Write("max_bytes", bytes);
        }
        else
        {
            Write("max_ratio", 1);
        }
    }

    private bool IsAtMost(string attribute, int limit) =>
        long.TryParse(ReadAttribute(attribute), NumberStyles.None, CultureInfo.InvariantCulture, out long value) && value <= limit;

    private string? ReadAttribute(string name)
    {
        try
        {
            return File.ReadAllText(PathOf(name)).TrimEnd('\n');
        }
        catch (IOException)
        {
            return null;
        }
    }

    private void Set(string attribute, long value) => File.WriteAllText(PathOf(attribute), value.ToString(CultureInfo.InvariantCulture));

    private string PathOf(string attribute) => string.Create(CultureInfo.InvariantCulture, $"/sys/block/loop{Number}/{attribute}");

    private void Write(string setting, long value) =>
        File.WriteAllText($"{WritebackSettings}/{setting}", value.ToString(CultureInfo.InvariantCulture));

    private static SafeFileHandle Open(string path, int access = Constants.O_RDWR)
    {
        int fd = Libc.Open(path, access | Constants.O_CLOEXEC, 0);
        return fd >= 0 ? new SafeFileHandle(fd, ownsHandle: true) : throw Errno.LastError(path);
    }
}
