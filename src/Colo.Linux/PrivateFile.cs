using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

public static class PrivateFile
{
    /// <summary>0600.</summary>
    internal const uint Mode = 0x180;

    /// <summary>0077.</summary>
    private const uint GroupAndOthers = 0x3f;

    /// <summary>Sets a private umask for this process and its children. Call it first in a program.</summary>
    public static void MakeDefault() => _ = Libc.Umask(GroupAndOthers);

    /// <summary>Creates an empty file in place of any that has this name. It never opens a file that exists, and follows no link.</summary>
    /// <exception cref="IOException">It cannot be created. HResult is the errno.</exception>
    public static SafeFileHandle Create(string path)
    {
        if (Libc.Unlink(path) < 0 && Marshal.GetLastPInvokeError() is var error and not Errno.ENOENT)
        {
            throw Failed(path, "the former file cannot be removed", error);
        }

        int flags = Constants.O_RDWR | Constants.O_CREAT | Constants.O_EXCL | Constants.O_NOFOLLOW | Constants.O_CLOEXEC;
        int fd = Libc.Open(path, flags, Mode);
        return fd >= 0 ? new SafeFileHandle(fd, ownsHandle: true) : throw Failed(path, "cannot be created", Marshal.GetLastPInvokeError());
    }

    /// <summary>
    /// Atomically replaces a small ASCII file, such as a key, and creates its directory. It is not synced, because the caller can generate
    /// it again.
    /// </summary>
    public static void Replace(string path, string text)
    {
        Directories.Create(Path.GetDirectoryName(path)!);
        string beside = path + ".new";
        using (SafeFileHandle file = Create(beside))
        {
            RandomAccess.Write(file, Encoding.ASCII.GetBytes(text), 0);
        }

        File.Move(beside, path, overwrite: true);
    }

    /// <summary>Opens a file in a directory to which a less trusted process can write. Null if it is missing, a link or a pipe.</summary>
    public static unsafe SafeFileHandle? TryOpenRegular(string path)
    {
        int fd = Libc.Open(path, Constants.O_RDWR | Constants.O_NOFOLLOW | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            return null;
        }

        // RandomAccess ignores the offset on a descriptor that does not block.
        int isNonBlocking = 0;
        _ = Libc.Ioctl(fd, Constants.FIONBIO, &isNonBlocking);
        SafeFileHandle file = new(fd, ownsHandle: true);
        try
        {
            _ = RandomAccess.GetLength(file);
            return file;
        }
        catch (NotSupportedException)
        {
            file.Dispose();
            return null;
        }
    }

    /// <summary>Connects to a unix socket in a directory to which a less trusted process can write. Follows no link at the end.</summary>
    /// <exception cref="SocketException">ConnectionRefused: the path is missing or no socket, or no process listens.</exception>
    public static async Task ConnectAsync(Socket socket, string path, CancellationToken token)
    {
        int fd = Libc.Open(path, Constants.O_PATH | Constants.O_NOFOLLOW | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            bool isMissing = Marshal.GetLastPInvokeError() == Errno.ENOENT;
            throw new SocketException((int)(isMissing ? SocketError.ConnectionRefused : SocketError.SocketError));
        }

        // This name leads to the opened file itself, even if that is a symbolic link.
        using SafeFileHandle opened = new(fd, ownsHandle: true);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint($"/proc/self/fd/{fd}"), token);
    }

    /// <summary>Atomically makes the path a hard link to an existing file or socket. False if that fails.</summary>
    public static bool TryLink(string existing, string path) => TryLink(existing, path, beside: path + ".new");

    /// <summary>The same for a directory that a less trusted process can change, or replace by a symbolic link.</summary>
    public static bool TryLinkInto(string existing, string directory, string name)
    {
        int fd = Libc.Open(directory, Constants.O_PATH | Constants.O_DIRECTORY | Constants.O_NOFOLLOW | Constants.O_CLOEXEC, 0);
        if (fd < 0)
        {
            return false;
        }

        using SafeFileHandle opened = new(fd, ownsHandle: true);
        try
        {
            // The other process may make the same link at the same time, so the temporary name differs.
            return TryLink(existing, $"/proc/self/fd/{fd}/{name}", beside: $"/proc/self/fd/{fd}/{name}.next");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    private static bool TryLink(string existing, string path, string beside)
    {
        _ = Libc.Unlink(beside);
        if (Libc.Link(existing, beside) < 0)
        {
            return false;
        }

        File.Move(beside, path, overwrite: true);

        // A rename does nothing if both names are links to the same file.
        _ = Libc.Unlink(beside);
        return true;
    }

    private static IOException Failed(string path, string what, int errno) =>
        new($"{path}: {what} ({Marshal.GetPInvokeErrorMessage(errno)})", errno);
}
