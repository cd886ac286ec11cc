using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Devices;

/// <summary>
/// A FUSE file system that is mounted at no path, so that no other program can find it and hang on it. It ends when this object is
/// disposed and the last file in it is closed.
/// </summary>
public sealed unsafe class FuseMount : IDisposable
{
    private readonly SafeFileHandle mount;

    private FuseMount(SafeFileHandle mount) => this.mount = mount;

    /// <summary>The path by which another process of root reaches the file system.</summary>
    public string ProcPath => string.Create(CultureInfo.InvariantCulture, $"/proc/{Environment.ProcessId}/fd/{mount.DangerousGetHandle()}");

    /// <param name="source">The device name shown in /proc.</param>
    /// <param name="allowsOthers">Users other than root may use a file that they were given.</param>
    /// <exception cref="IOException">The kernel has no FUSE, or this process lacks CAP_SYS_ADMIN.</exception>
    public static FuseMount Create(FuseChannel channel, string source, int maxReadBytes, bool allowsOthers = false)
    {
        using SafeFileHandle context = Call(Constants.SYS_fsopen, "fuse", Constants.FSOPEN_CLOEXEC);
        Set(context, "source", source);
        Set(context, "fd", channel.Descriptor.DangerousGetHandle().ToString(CultureInfo.InvariantCulture));
        Set(context, "rootmode", Convert.ToString(Constants.S_IFDIR, 8));
        Set(context, "user_id", "0");
        Set(context, "group_id", "0");
        Set(context, "max_read", maxReadBytes.ToString(CultureInfo.InvariantCulture));
        if (allowsOthers)
        {
            Configure(context, Constants.FSCONFIG_SET_FLAG, "allow_other", null);
        }

        Configure(context, Constants.FSCONFIG_CMD_CREATE, null, null);
        nint fd = Libc.Syscall(
            Constants.SYS_fsmount, context.DangerousGetHandle(), Constants.FSMOUNT_CLOEXEC,
            Constants.MOUNT_ATTR_NOSUID | Constants.MOUNT_ATTR_NODEV, 0, 0);
        return new(ToHandle(fd, "fsmount"));
    }

    /// <summary>Waits until the file system answers.</summary>
    public SafeFileHandle OpenFile(string name) => ToHandle(Libc.OpenAt(mount, name, Constants.O_RDWR | Constants.O_CLOEXEC, 0), name);

    public void Dispose() => mount.Dispose();

    private static SafeFileHandle Call(nint number, string text, int flags)
    {
        nint bytes = Marshal.StringToCoTaskMemUTF8(text);
        try
        {
            return ToHandle(Libc.Syscall(number, bytes, flags, 0, 0, 0), $"a file system of type {text} cannot be mounted");
        }
        finally
        {
            Marshal.FreeCoTaskMem(bytes);
        }
    }

    private static void Set(SafeFileHandle context, string key, string value) =>
        Configure(context, Constants.FSCONFIG_SET_STRING, key, value);

    private static void Configure(SafeFileHandle context, int command, string? key, string? value)
    {
        nint keyBytes = Marshal.StringToCoTaskMemUTF8(key), valueBytes = Marshal.StringToCoTaskMemUTF8(value);
        try
        {
            if (Libc.Syscall(Constants.SYS_fsconfig, context.DangerousGetHandle(), command, keyBytes, valueBytes, 0) < 0)
            {
                throw Errno.LastError(key is null ? "a FUSE file system cannot be mounted" : $"FUSE rejected {key}={value}");
            }
        }
        finally
        {
            Marshal.FreeCoTaskMem(keyBytes);
            Marshal.FreeCoTaskMem(valueBytes);
        }
    }

    private static SafeFileHandle ToHandle(nint fd, string what) => fd >= 0 ? new(fd, ownsHandle: true) : throw Errno.LastError(what);
}
