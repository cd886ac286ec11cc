using System.Runtime.InteropServices;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Devices;

/// <summary>Owns a descriptor of /dev/fuse. The file system exists until the last descriptor in any process is closed.</summary>
public sealed unsafe class FuseChannel(SafeFileHandle descriptor) : IDisposable
{
    /// <summary>FUSE_INT_REQ_BIT marks the reply to an interrupt request.</summary>
    private const ulong InterruptBit = 1;

    public SafeFileHandle Descriptor => descriptor;

    public static FuseChannel Open()
    {
        const string Path = "/dev/fuse";
        int fd = Libc.Open(Path, Constants.O_RDWR | Constants.O_CLOEXEC, 0);
        return fd >= 0 ? new(new SafeFileHandle(fd, ownsHandle: true)) : throw Errno.LastError(Path);
    }

    /// <summary>Sets whether <see cref="Receive"/> waits for a request. The setting outlives this process.</summary>
    public void SetBlocking(bool isBlocking)
    {
        int isNonBlocking = isBlocking ? 0 : 1;
        if (Libc.Ioctl(descriptor, Constants.FIONBIO, &isNonBlocking) < 0)
        {
            throw Errno.LastError("FIONBIO on /dev/fuse");
        }
    }

    /// <param name="buffer">Large enough for every request: otherwise the kernel fails those that do not fit.</param>
    /// <returns>False: the file system has ended, or the channel is not blocking and has no request.</returns>
    public bool Receive(Span<byte> buffer)
    {
        fixed (byte* start = buffer)
        {
            while (Libc.Read(descriptor, start, buffer.Length) < 0)
            {
                switch (Marshal.GetLastPInvokeError())
                {
                    case Errno.EAGAIN or Errno.ENODEV or Errno.ECONNABORTED: // ECONNABORTED: it ended while the request was read.
                        return false;
                    case Errno.EINTR or Errno.ENOENT: // ENOENT: the caller gave up before the request was read.
                        continue;
                    default:
                        throw Errno.LastError("/dev/fuse cannot be read");
                }
            }
        }

        return true;
    }

    /// <param name="errno">0: it succeeded.</param>
    /// <param name="body">Empty if it failed.</param>
    /// <exception cref="IOException">The kernel does not accept the answer, which is an error of this program.</exception>
    public void Answer(ulong unique, int errno, ReadOnlySpan<byte> body)
    {
        FuseOutHeader header = new() { Length = (uint)(sizeof(FuseOutHeader) + body.Length), Error = -errno, Unique = unique };
        fixed (byte* start = body)
        {
            IoVector* vectors = stackalloc IoVector[]
            {
                new() { Base = (byte*)&header, Length = (nuint)sizeof(FuseOutHeader) },
                new() { Base = start, Length = (nuint)body.Length },
            };

            // ENOENT: the file system has ended, and with it the request.
            if (Libc.Writev(descriptor, vectors, body.IsEmpty ? 1 : 2) < 0 && Marshal.GetLastPInvokeError() != Errno.ENOENT)
            {
                throw Errno.LastError($"/dev/fuse rejected a reply of {body.Length} bytes");
            }
        }
    }

    public bool IsWaiting(ulong unique)
    {
        // Probe with a reply to an interrupt request. The kernel returns ENOENT if the request does not exist.
        FuseOutHeader question = new() { Length = (uint)sizeof(FuseOutHeader), Error = -Errno.EAGAIN, Unique = unique | InterruptBit };
        IoVector vector = new() { Base = (byte*)&question, Length = (nuint)sizeof(FuseOutHeader) };
        return Libc.Writev(descriptor, &vector, 1) >= 0 || Marshal.GetLastPInvokeError() != Errno.ENOENT;
    }

    public void Dispose() => descriptor.Dispose();
}
