using System.Buffers;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Devices;

/// <summary>
/// A memfd, which outlives this process if another one holds its descriptor. Its pages are present, writable and locked from the start, so
/// no access causes a page fault.
/// </summary>
public sealed unsafe class SharedMemory : MemoryManager<byte>
{
    private const int PageBytes = 4096;

    private readonly int lengthBytes;
    private byte* start;

    /// <param name="file">The memfd. This object owns it.</param>
    public SharedMemory(SafeFileHandle file)
    {
        File = file;
        lengthBytes = checked((int)RandomAccess.GetLength(file));
        start = Libc.Mmap(null, lengthBytes, Constants.PROT_READ | Constants.PROT_WRITE, Constants.MAP_SHARED, file, 0);
        if (start == (byte*)-1)
        {
            start = null;
            throw Errno.LastError("shared memory cannot be mapped");
        }

        if (Libc.Mlock(start, lengthBytes) < 0)
        {
            IOException error = Errno.LastError($"{lengthBytes} bytes cannot be locked in memory");
            Dispose(true);
            throw error;
        }

        // mlock makes the pages present, but the first write to each would still be a page fault.
        for (int at = 0; at < lengthBytes; at += PageBytes)
        {
            Interlocked.Or(ref *(int*)(start + at), 0);
        }
    }

    public SafeFileHandle File { get; }

    public static SharedMemory Create(string name, int lengthBytes)
    {
        int fd = Libc.MemfdCreate(name, Constants.MFD_CLOEXEC);
        if (fd < 0)
        {
            throw Errno.LastError("memfd_create");
        }

        SafeFileHandle file = new(fd, ownsHandle: true);
        if (Libc.Ftruncate(fd, lengthBytes) < 0)
        {
            IOException error = Errno.LastError("ftruncate of a memfd");
            file.Dispose();
            throw error;
        }

        return new SharedMemory(file);
    }

    public override Span<byte> GetSpan() => new(start, lengthBytes);

    public override MemoryHandle Pin(int elementIndex = 0) => new(start + elementIndex);

    public override void Unpin()
    {
        // The memory never moves.
    }

    protected override void Dispose(bool disposing)
    {
        if (start is not null)
        {
            _ = Libc.Munmap(start, lengthBytes);
            start = null;
        }

        File.Dispose();
    }
}
