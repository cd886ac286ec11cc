using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Holds a directory, so that paths below it stay on its filesystem even if that is unmounted or hidden meanwhile.</summary>
public sealed class OpenDirectory : IDisposable
{
    private readonly FileDescriptor descriptor;

    /// <summary>An NFS client also revalidates its cache of the directory's entries: see "close-to-open" in nfs(5).</summary>
    /// <exception cref="IOException">HResult is the errno.</exception>
    public OpenDirectory(string path)
    {
        int fd = Libc.Open(path, Constants.O_RDONLY | Constants.O_DIRECTORY | Constants.O_CLOEXEC, 0);
        descriptor = fd >= 0 ? new(fd) : throw Errno.LastError(path);
        if (descriptor.Stat(out StatxBuffer stat) is not 0 and int errno)
        {
            descriptor.Dispose();
            throw new IOException($"{path}: {Marshal.GetPInvokeErrorMessage(errno)}", errno);
        }

        Path = string.Create(CultureInfo.InvariantCulture, $"/proc/self/fd/{fd}/");
        Identity = string.Create(CultureInfo.InvariantCulture, $"{stat.FileDeviceMajor}:{stat.FileDeviceMinor} {stat.Inode}");
    }

    /// <summary>Ends with a slash. It is valid only in this process, and until this object is disposed.</summary>
    public string Path { get; }

    /// <summary>The device and the inode. They can change with each mount.</summary>
    public string Identity { get; }

    public void Dispose() => descriptor.Dispose();
}
