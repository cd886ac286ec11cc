using Colo.Backup.Restic;
using Colo.Blocks;

namespace Colo.Backup.Restores;

/// <summary>A backup as a read-only disk for sequential readers. It loads windows of several blobs, and the next ones in advance.</summary>
/// <param name="windowsAhead">Returns this disk's current share of the memory.</param>
/// <param name="failed">Receives the cause of each failed read, because NBD only reports EIO.</param>
internal sealed class BackupDisk(BackupReader reader, Func<int> windowsAhead, Action<Exception> failed) : IBlockDevice
{
    private const int WindowBlobs = 8;
    private const int WindowBytes = WindowBlobs * DiskContent.BlobBytes;

    /// <summary>Concurrent requests may still need the former window.</summary>
    private const int WindowsBehind = 2;

    private readonly Lock gate = new();
    private readonly CancellationTokenSource closed = new();

    /// <summary>The least recently used first.</summary>
    private readonly List<Window> windows = [];

    public long LengthBytes { get; } = reader.Backup.Stored.Snapshot.SizeBytes;

    public DeviceCapabilities Capabilities { get; } = new(IsReadOnly: true, CanDiscard: false, CanZeroFast: false);

    public async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
        while (status == BlockStatus.Ok && !destination.IsEmpty)
        {
            int within = (int)(offsetBytes % WindowBytes), length = Math.Min(destination.Length, WindowBytes - within);
            Window window = Enter((int)(offsetBytes / WindowBytes));
            try
            {
                await window.Loaded;
                window.Bytes.AsMemory(within, length).CopyTo(destination);
            }
            catch (Exception e) when (e is BackupException or OperationCanceledException)
            {
                status = e is BackupException ? BlockStatus.IoError : BlockStatus.Shutdown;
            }
            finally
            {
                Leave(window);
            }

            offsetBytes += length;
            destination = destination[length..];
        }

        return status;
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        BlockStatus status = this.CheckRead(range.Offset, range.Length);
        int last = (int)((range.End - 1) / DiskContent.BlobBytes);
        for (long at = range.Offset; status == BlockStatus.Ok && at < range.End && maxExtents-- > 0; at = extents[^1].Range.End)
        {
            int position = (int)(at / DiskContent.BlobBytes);
            long end = (long)(position + reader.CountAlike(position, last - position + 1, out bool isZeroes)) * DiskContent.BlobBytes;
            extents.Add(new(
                BlockRange.FromTo(at, Math.Min(end, range.End)), isZeroes ? ExtentKind.Hole | ExtentKind.Zero : ExtentKind.Data));
        }

        return new(status);
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.NotPermitted);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    /// <summary>Frees the memory while no client is connected.</summary>
    public void DropWindows()
    {
        lock (gate)
        {
            windows.Clear();
        }
    }

    public ValueTask DisposeAsync() => new(closed.CancelAsync());

    private Window Enter(int number)
    {
        int ahead = windowsAhead(), blobs = (int)((LengthBytes + DiskContent.BlobBytes - 1) / DiskContent.BlobBytes);
        lock (gate)
        {
            Window window = Touch(number, ahead);
            window.Readers++;
            for (int i = 0, position = (number + 1) * WindowBlobs; i < ahead && position < blobs; i++)
            {
                // A reader that skips holes continues with the next data. The search is bounded, because it runs for each request.
                if (reader.CountAlike(position, WindowBlobs << 10, out bool isZeroes) is int count && isZeroes)
                {
                    position += count;
                }

                if (position < blobs)
                {
                    Touch(position / WindowBlobs, ahead);
                    position = ((position / WindowBlobs) + 1) * WindowBlobs;
                }
            }

            return window;
        }
    }

    private void Leave(Window window)
    {
        lock (gate)
        {
            window.Readers--;

            // The next read tries again.
            if (!window.Loaded.IsCompletedSuccessfully)
            {
                windows.Remove(window);
            }
        }
    }

    private Window Touch(int number, int ahead)
    {
        Window? window = windows.Find(w => w.Number == number);
        if (window is not null)
        {
            windows.Remove(window);
        }
        else
        {
            byte[]? bytes = null;
            while (windows.Count > ahead + WindowsBehind && windows.Find(w => w.Readers == 0 && w.Loaded.IsCompleted) is { } unused)
            {
                windows.Remove(unused);
                bytes = unused.Bytes;
            }

            bytes ??= GC.AllocateUninitializedArray<byte>(WindowBytes);
            window = new(number, bytes, Task.Run(() => LoadAsync(number, bytes)));
        }

        windows.Add(window);
        return window;
    }

    private async Task LoadAsync(int number, byte[] bytes)
    {
        try
        {
            int length = (int)Math.Min(WindowBytes, LengthBytes - ((long)number * WindowBytes));
            await reader.ReadAsync(number * WindowBlobs, bytes.AsMemory(0, length), closed.Token);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            failed(e);
            throw;
        }
    }

    private sealed class Window(int number, byte[] bytes, Task loaded)
    {
        public int Number => number;

        public byte[] Bytes => bytes;

        public Task Loaded => loaded;

        public int Readers { get; set; }
    }
}
