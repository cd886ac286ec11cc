using Colo.Backup.Restic;
using Colo.Blocks;

namespace Colo.Backup.Restores;

/// <summary>
/// A backup as a read-only disk. It loads the blobs that the reader is expected to want in windows, and the next ones in advance. It
/// loads other blobs block by block, and reads ahead only for a sequence.
/// </summary>
internal sealed class BackupDisk : ComputedDevice
{
    private const int WindowBytes = 4 << 20;

    /// <summary>Concurrent requests may still need the former window. A random reader returns to a filesystem's metadata.</summary>
    private const int BytesBehind = 2 * WindowBytes;

    /// <summary>A random reader counts as sequential once it has read this many blocks in a row.</summary>
    private const int SequenceBlocks = 4;

    private readonly BackupReader reader;
    private readonly BlobLayout layout;
    private readonly Func<int> windowsAhead;
    private readonly Action<Exception> failed;
    private readonly Lock gate = new();
    private readonly CancellationTokenSource closed = new();

    /// <summary>The positions of the wanted blobs that hold data, and the index in them at which each window starts.</summary>
    private readonly int[] wanted, starts;

    /// <summary>The least recently used first.</summary>
    private readonly List<Window> windows = [];

    /// <param name="expected">Ranges of whole blobs, which the reader is expected to read in ascending order.</param>
    /// <param name="windowsAhead">Returns this disk's current share of the memory.</param>
    /// <param name="failed">Receives the cause of each failed read, because NBD only reports EIO.</param>
    public BackupDisk(BackupReader reader, IEnumerable<BlockRange> expected, Func<int> windowsAhead, Action<Exception> failed)
    {
        (this.reader, layout, this.windowsAhead, this.failed) = (reader, reader.Content.Layout, windowsAhead, failed);
        wanted = [.. expected.SelectMany(layout.PositionsIn).Where(reader.HasData)];
        List<int> found = [];
        for (int i = 0, room = 0; i < wanted.Length; room -= layout.LengthAt(wanted[i++]))
        {
            if (room < layout.LengthAt(wanted[i]))
            {
                found.Add(i);
                room = WindowBytes;
            }
        }

        starts = [.. found, wanted.Length];
    }

    public override long LengthBytes => layout.SizeBytes;

    public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = this.CheckRead(offsetBytes, destination.Length);
        while (status == BlockStatus.Ok && !destination.IsEmpty)
        {
            int position = layout.PositionAt(offsetBytes);
            BlockRange blob = layout.RangeAt(position);
            Memory<byte> part = destination[..(int)Math.Min(destination.Length, blob.End - offsetBytes)];
            if (reader.HasData(position))
            {
                status = await CopyAsync(position, (int)(offsetBytes - blob.Offset), part);
            }
            else
            {
                part.Span.Clear();
            }

            offsetBytes += part.Length;
            destination = destination[part.Length..];
        }

        return status;
    }

    public override ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        new BitmapDevice(reader.Data).GetExtentsAsync(range, extents, maxExtents);

    /// <summary>Frees the memory while no client is connected.</summary>
    public void DropWindows()
    {
        lock (gate)
        {
            windows.Clear();
        }
    }

    public Task CloseAsync() => closed.CancelAsync();

    private async ValueTask<BlockStatus> CopyAsync(int position, int withinBytes, Memory<byte> destination)
    {
        Window window = Enter(position);
        try
        {
            await window.Loaded;
            window.Blobs[window.Positions.AsSpan().BinarySearch(position)].Plain.Slice(withinBytes, destination.Length).CopyTo(destination);
            return BlockStatus.Ok;
        }
        catch (Exception e) when (e is BackupException or OperationCanceledException)
        {
            return e is BackupException ? BlockStatus.IoError : BlockStatus.Shutdown;
        }
        finally
        {
            Leave(window);
        }
    }

    private Window Enter(int position)
    {
        int ahead = windowsAhead(), index = wanted.AsSpan().BinarySearch(position);
        bool isWanted = index >= 0;
        int number = !isWanted ? (int)(layout.RangeAt(position).Offset / BlobLayout.BlockBytes)
            : starts.AsSpan().BinarySearch(index) is int found && found >= 0 ? found : ~found - 1;
        long count = isWanted ? starts.Length - 1 : (LengthBytes + BlobLayout.BlockBytes - 1) / BlobLayout.BlockBytes;
        int maxBytes = BytesBehind + (ahead * (wanted.Length > 0 ? WindowBytes : BlobLayout.BlockBytes));
        lock (gate)
        {
            bool isSequence = isWanted
                || windows.Count(w => !w.IsWanted && w.Number < number && w.Number >= number - SequenceBlocks) == SequenceBlocks;
            Window window = Touch(isWanted, number, maxBytes);
            window.Readers++;
            for (int next = number + 1; isSequence && next <= number + ahead && next < count; next++)
            {
                Touch(isWanted, next, maxBytes);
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

    private Window Touch(bool isWanted, int number, int maxBytes)
    {
        Window? window = windows.Find(w => w.IsWanted == isWanted && w.Number == number);
        if (window is not null)
        {
            windows.Remove(window);
        }
        else
        {
            int length = isWanted ? WindowBytes : BlobLayout.BlockBytes;
            byte[]? bytes = null;
            while (windows.Sum(w => w.Bytes.Length) > maxBytes && windows.Find(w => w.Readers == 0 && w.Loaded.IsCompleted) is { } unused)
            {
                windows.Remove(unused);
                bytes = unused.Bytes.Length == length ? unused.Bytes : bytes;
            }

            window = Load(isWanted, number, bytes ?? GC.AllocateUninitializedArray<byte>(length));
        }

        windows.Add(window);
        return window;
    }

    private Window Load(bool isWanted, int number, byte[] bytes)
    {
        int[] positions = isWanted ? wanted[starts[number]..starts[number + 1]] :
        [
            .. layout.PositionsIn(new((long)number * BlobLayout.BlockBytes, BlobLayout.BlockBytes))
                .Where(position => wanted.AsSpan().BinarySearch(position) < 0),
        ];
        BlobRead[] blobs = new BlobRead[positions.Length];
        for (int i = 0, at = 0; i < blobs.Length; at += blobs[i++].Plain.Length)
        {
            blobs[i] = new(positions[i], bytes.AsMemory(at, layout.LengthAt(positions[i])));
        }

        return new(isWanted, number, bytes, Task.Run(() => LoadAsync(blobs))) { Positions = positions, Blobs = blobs };
    }

    private async Task LoadAsync(BlobRead[] blobs)
    {
        try
        {
            await reader.ReadAsync(blobs, closed.Token);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            failed(e);
            throw;
        }
    }

    /// <param name="number">The number of the window if it is wanted, and otherwise that of the block.</param>
    private sealed class Window(bool isWanted, int number, byte[] bytes, Task loaded)
    {
        public bool IsWanted => isWanted;

        public int Number => number;

        public byte[] Bytes => bytes;

        public Task Loaded => loaded;

        public required int[] Positions { get; init; }

        public required BlobRead[] Blobs { get; init; }

        public int Readers { get; set; }
    }
}
