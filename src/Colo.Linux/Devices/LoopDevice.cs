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
    /// more than 1 MiB, which is room for all dirty pages. These two limits shorten it to 4 MiB.
    /// </summary>
    private const int QueueRequests = 32;

    private const int QueueRequestKib = 128;

    /// <summary>Other programs are unlikely to take this many free devices between our search and our open.</summary>
    private const int DevicesLeftToOthers = 16;

    /// <summary>Another process may take a free device first.</summary>
    private const int PinAttempts = 64;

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

    /// <summary>True if the device shows only a part of its file. Any process that may write to it can cause that.</summary>
    public bool HasOffsetOrLimit => ReadAttribute("loop/offset") is not (null or "0") || SizeLimitBytes != 0;

    private ulong SizeLimitBytes =>
        ulong.TryParse(ReadAttribute("loop/sizelimit"), CultureInfo.InvariantCulture, out ulong bytes) ? bytes : 0;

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

    /// <summary>
    /// Avoids the lowest free devices, which every other program takes. losetup locks its device while it flushes the file, and that file
    /// may be a device that this process serves. If this process were killed while it waits for that lock, it would never end.
    /// </summary>
    /// <param name="skip">How many further free devices to skip. Raise it if another process takes the result first.</param>
    /// <exception cref="IOException">The kernel has no loop devices, or this user may not use them.</exception>
    public static unsafe LoopDevice FindFree(int skip = 0)
    {
        using SafeFileHandle control = Open("/dev/loop-control");
        LoopDevice free = new(-1);
        for (int found = 0; found <= DevicesLeftToOthers + skip;)
        {
            free = new(free.Number + 1);
            if (!Directory.Exists(free.PathOf("loop")))
            {
                _ = Libc.Ioctl(control, Constants.LOOP_CTL_ADD, (void*)free.Number); // Fails if the device exists.
                found++;
            }
        }

        if (File.Exists(free.Path))
        {
            return free;
        }

        // A node that is itself a container may have a fixed /dev with only the lowest numbers.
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
        using SafeFileHandle? device = BackingFile is null ? TryOpenExclusively() : null;
        if (device is null)
        {
            return false;
        }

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

            // The flag that "blockdev --setro" sets outlives the device's former file.
            int readOnly = 0;
            _ = Libc.Ioctl(device, Constants.BLKROSET, &readOnly);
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

    /// <summary>
    /// Detaches the pins and the file, unless another process has the device open. The device then stays pinned. Otherwise that process
    /// could detach it as its last user. Older kernels, such as Linux 6.1, leave the descriptor valid for the device's next file.
    /// </summary>
    /// <remarks>Waits for the device, so the process that serves it must not call this.</remarks>
    public unsafe bool TryDetachUnused()
    {
        // This descriptor does the pins' job meanwhile, and keeps other processes from attaching a file.
        using SafeFileHandle? device = TryOpenExclusively();
        if (device is null)
        {
            // An earlier call may have been killed before it restored the pin.
            if (FindPins().Count == 0 && BackingFile is not null)
            {
                Pin();
            }

            return false;
        }

        foreach (LoopDevice pin in FindPins())
        {
            using SafeFileHandle handle = Open(pin.Path);
            _ = Libc.Ioctl(handle, Constants.LOOP_CLR_FD, null);
        }

        // The first call succeeds in any case, but detaches only for the last user. The second call fails if it did.
        _ = Libc.Ioctl(device, Constants.LOOP_CLR_FD, null);
        if (Libc.Ioctl(device, Constants.LOOP_CLR_FD, null) < 0 && Marshal.GetLastPInvokeError() == Errno.ENXIO)
        {
            return true;
        }

        Pin();
        return false;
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

    /// <summary>Opens no device.</summary>
    public IReadOnlyList<LoopDevice> FindPins()
    {
        // The kernel shows "/loop3" instead of "/dev/loop3" after the mount namespace that attached the pin has ended.
        // A pod that has a read-only loop device can give it a file of that name, but cannot change its size limit.
        string[] names = [Path, Path["/dev".Length..]];
        return
        [
            .. Directory.EnumerateFileSystemEntries("/sys/block", "loop*")
                .Select(entry => FromPath("/dev/" + System.IO.Path.GetFileName(entry))).OfType<LoopDevice>()
                .Where(pin => pin is { SizeLimitBytes: PinBytes, IsReadOnly: true })
                .Where(pin => names.Contains(pin.BackingFile, StringComparer.Ordinal)),
        ];
    }

    private unsafe void Pin()
    {
        using SafeFileHandle file = Open(Path, Constants.O_RDONLY);
        LoopConfig config = new() { File = (uint)file.DangerousGetHandle(), SizeLimitBytes = PinBytes };
        for (int attempt = 0; attempt < PinAttempts; attempt++)
        {
            using SafeFileHandle? pin = FindFree(skip: attempt).TryOpenExclusively();
            if (pin is not null && Libc.Ioctl(pin, Constants.LOOP_CONFIGURE, &config) == 0)
            {
                return;
            }
        }

        throw Errno.LastError($"{Path} cannot be pinned");
    }

    /// <summary>While the device is open exclusively, no other process can attach a file.</summary>
    /// <returns>Null if another process has the device, or is still adding or detaching it.</returns>
    private SafeFileHandle? TryOpenExclusively()
    {
        int fd = Libc.Open(Path, Constants.O_RDWR | Constants.O_EXCL | Constants.O_CLOEXEC, 0);
        return fd >= 0 ? new SafeFileHandle(fd, ownsHandle: true)
            : Marshal.GetLastPInvokeError() is Errno.EBUSY or Errno.ENXIO ? null
            : throw Errno.LastError(Path);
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
        if (!HasStrictLimit)
        {
            Write("max_ratio", 1);
            return;
        }

        Write("strict_limit", 1);
        try
        {
            Write("max_bytes", bytes);
        }
        catch (IOException e) when (e.HResult == Errno.EINVAL)
        {
            // That is above the limit of the whole node. The pool needs dirty pages too, to write those of this device.
            Write("max_ratio", AllPercent / 4);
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
