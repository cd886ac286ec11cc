using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// Sends the large writes of a buffered file past the page cache. Allocating and writing back their pages would cost more than the disk.
/// </summary>
/// <remarks>
/// Linux writes back and drops the cached pages of the range. A buffered write that dirtied one meanwhile would leave it stale. On ext4
/// and XFS, a synchronous direct write holds the inode's lock against that. So only these file systems qualify.
/// </remarks>
internal sealed class LargeWrites : IAsyncDisposable
{
    /// <summary>The page cache merges smaller writes, and answers them sooner. This is the largest request of a claim.</summary>
    public const int MinBytes = 128 << 10;

    /// <summary>Enough to keep a disk busy. Further writes wait, and are merged if they are adjacent.</summary>
    private const int MaxWorkers = 4;

    private readonly FileDescriptor descriptor;
    private readonly DirectTransfer transfer;
    private readonly IoWorkers workers;
    private readonly object gate = new();
    private long begun;
    private long ended;

    private LargeWrites(FileDescriptor descriptor, string path)
    {
        this.descriptor = descriptor;
        transfer = new(descriptor, Environment.SystemPageSize, BufferPool.AlignmentBytes);
        workers = new("direct " + Path.GetFileName(path), MaxWorkers);
    }

    /// <summary>Open with O_DIRECT.</summary>
    public FileDescriptor Descriptor => descriptor;

    /// <returns>Null if all writes must use the page cache.</returns>
    public static LargeWrites? TryOpen(FileDescriptor buffered, FileFacts facts) =>
        facts is { IsReadOnly: false, IsBlockDevice: false, ReadPath: not ReadPath.Direct }
        && buffered.FileSystemMagic() is Constants.EXT4_SUPER_MAGIC or Constants.XFS_SUPER_MAGIC
        && Libc.Open(facts.Path, Constants.O_RDWR | Constants.O_DIRECT | Constants.O_CLOEXEC, 0) is >= 0 and int fd
            ? new(new(fd), facts.Path)
            : null;

    public static bool Accepts(long offsetBytes, long lengthBytes) =>
        lengthBytes >= MinBytes && (offsetBytes | lengthBytes) % Environment.SystemPageSize == 0;

    /// <summary>The file must pass the request to <see cref="Complete"/>.</summary>
    public void Submit(IoRequest request)
    {
        Interlocked.Increment(ref begun);
        workers.Submit(request);
    }

    /// <summary>Writes a request and those that were merged with it, in one call.</summary>
    public BlockStatus Write(IoRequest first, BounceBuffer bounce)
    {
        if (first.Next is null)
        {
            return transfer.Write(first.Range.Offset, first.Memory.Span, bounce);
        }

        int lengthBytes = 0;
        for (IoRequest? request = first; request is not null; request = request.Next)
        {
            request.Memory.Span.CopyTo(bounce.Span[lengthBytes..]);
            lengthBytes += request.Memory.Length;
        }

        return descriptor.Write(first.Range.Offset, bounce.Span[..lengthBytes]);
    }

    public void Complete(IoRequest request, BlockStatus status)
    {
        lock (gate)
        {
            ended++;
            Monitor.PulseAll(gate);
        }

        request.Complete(status);
    }

    /// <summary>A flush calls this, so that a caller that paces its writes by flushes also bounds the queue.</summary>
    public void WaitForBacklog()
    {
        long backlogEnd = Interlocked.Read(ref begun);
        lock (gate)
        {
            while (ended < backlogEnd)
            {
                Monitor.Wait(gate);
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        await workers.StopAsync();
        descriptor.Dispose();
    }
}
