using Colo.Backup.Restic;
using Colo.Blocks;

namespace Colo.Backup.Restores;

/// <summary>A backup as a read-only disk. It loads windows of blobs, and the next ones in advance.</summary>
/// <param name="isRandom">The reader wants only parts. A window is then one blob, and only a sequence reads ahead.</param>
/// <param name="windowsAhead">Returns this disk's current share of the memory.</param>
/// <param name="failed">Receives the cause of each failed read, because NBD only reports EIO.</param>
internal sealed class BackupDisk(BackupReader reader, bool isRandom, Func<int> windowsAhead, Action<Exception> failed) : IBlockDevice
{
    /// <summary>Concurrent requests may still need the former window. A random reader returns to a filesystem's metadata.</summary>
    private const int BlobsBehind = 16;

    /// <summary>A random reader counts as sequential once it has read this many windows in a row.</summary>
    private const int SequenceWindows = 4;

    private readonly int windowBlobs = isRandom ? 1 : 8;
    private readonly Lock gate = new();
    private readonly CancellationTokenSource closed = new();

    /// <summary>The least recently used first.</summary>
    private readonly List<Window> windows = [];

    public long LengthBytes { get; } = reader.Backup.Stored.Snapshot.SizeBytes;

    public DeviceCapabilities Capabilities { get; } = new(IsReadOnly: true, CanDiscard: false, CanZeroFast: false);

    private int WindowBytes => windowBlobs * DiskContent.BlobBytes;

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
            bool isSequence = !isRandom || windows.Count(w => w.Number < number && w.Number >= number - SequenceWindows) == SequenceWindows;
            Window window = Touch(number, ahead);
            window.Readers++;
            for (int i = 0, position = (number + 1) * windowBlobs; isSequence && i < ahead && position < blobs; i++)
            {
                // A reader that skips holes continues with the next data. The search is bounded, because it runs for each request.
                if (reader.CountAlike(position, windowBlobs << 10, out bool isZeroes) is int count && isZeroes)
                {
                    position += count;
                }

                if (position < blobs)
                {
                    Touch(position / windowBlobs, ahead);
                    position = ((position / windowBlobs) + 1) * windowBlobs;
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
            while (windows.Count > ahead + (BlobsBehind / windowBlobs)
                && windows.Find(w => w.Readers == 0 && w.Loaded.IsCompleted) is { } unused)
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
            await reader.ReadAsync(number * windowBlobs, bytes.AsMemory(0, length), closed.Token);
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
