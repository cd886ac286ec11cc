using Colo.Blocks;
using Colo.Contracts;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <summary>A writable clone of a read-only disk. Written blocks go to a file without a name, so nothing outlasts the process.</summary>
internal sealed class ScratchOverlay : IBlockDevice
{
    private const int BlockBytes = 4096;

    /// <summary>1 GiB, the size of ext4's largest default journal. The file shares its disk with the kubelet.</summary>
    private const int MaxBlocks = 1 << 18;

    private static readonly byte[] Zeroes = new byte[BlockBytes];

    private readonly IBlockDevice source;
    private readonly SafeFileHandle file;
    private readonly SemaphoreSlim turn = new(1, 1);

    /// <summary>The offset in the file of each written block, by its offset on the disk.</summary>
    private readonly Dictionary<long, long> written = [];

    /// <param name="source">Not owned.</param>
    public ScratchOverlay(IBlockDevice source)
    {
        string path = Path.GetTempFileName();
        (this.source, file) = (source, File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite));
        File.Delete(path);
    }

    /// <summary>The first error of the source or the file. A program's verdict on the content is then void.</summary>
    public string? Failure { get; private set; }

    public long LengthBytes => source.LengthBytes;

    public DeviceCapabilities Capabilities { get; } = new(CanDiscard: false, CanZeroFast: false);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        RunAsync(this.CheckRead(offsetBytes, destination.Length), async () =>
        {
            await ReadSourceAsync(offsetBytes, destination);
            foreach (BlockRange part in PartsOf(new(offsetBytes, destination.Length)))
            {
                if (written.TryGetValue(StartOf(part), out long stored))
                {
                    Memory<byte> target = destination.Slice((int)(part.Offset - offsetBytes), (int)part.Length);
                    await RandomAccess.ReadAsync(file, target, stored + (part.Offset % BlockBytes));
                }
            }
        });

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        WritePartsAsync(new(offsetBytes, source.Length), part => source.Slice((int)(part.Offset - offsetBytes), (int)part.Length));

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        flags.HasFlag(RequestFlags.FastOnly)
            ? new(BlockStatus.NotSupported)
            : WritePartsAsync(range, part => Zeroes.AsMemory(0, (int)part.Length));

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) => new(BlockStatus.Ok);

    public ValueTask<BlockStatus> FlushAsync() => new(BlockStatus.Ok);

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        extents.Add(new(range, ExtentKind.Data));
        return new(BlockStatus.Ok);
    }

    public ValueTask DisposeAsync()
    {
        file.Dispose();
        turn.Dispose();
        return ValueTask.CompletedTask;
    }

    private ValueTask<BlockStatus> WritePartsAsync(BlockRange range, Func<BlockRange, ReadOnlyMemory<byte>> contentOf) =>
        RunAsync(this.CheckWrite(range.Offset, range.Length), async () =>
        {
            foreach (BlockRange part in PartsOf(range))
            {
                long start = StartOf(part);
                if (!written.TryGetValue(start, out long stored))
                {
                    stored = written.Count < MaxBlocks
                        ? (long)written.Count * BlockBytes
                        : throw new IOException("the replay of the journal has changed more than 1 GiB");
                    if (part.Length < BlockBytes)
                    {
                        byte[] former = new byte[Math.Min(BlockBytes, LengthBytes - start)];
                        await ReadSourceAsync(start, former);
                        await RandomAccess.WriteAsync(file, former, stored);
                    }

                    written[start] = stored;
                }

                await RandomAccess.WriteAsync(file, contentOf(part), stored + (part.Offset % BlockBytes));
            }
        });

    private async ValueTask<BlockStatus> RunAsync(BlockStatus validity, Func<Task> request)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(turn, CancellationToken.None);
        try
        {
            await (validity == BlockStatus.Ok ? request() : Task.CompletedTask);
            return validity;
        }
        catch (IOException e)
        {
            Failure ??= e.Message;
            return BlockStatus.IoError;
        }
    }

    private async Task ReadSourceAsync(long offsetBytes, Memory<byte> destination)
    {
        if (await source.ReadAsync(offsetBytes, destination) is not BlockStatus.Ok and var status)
        {
            throw new BlockIoException(status, "the snapshot's read", new(offsetBytes, destination.Length));
        }
    }

    private static long StartOf(BlockRange part) => part.Offset - (part.Offset % BlockBytes);

    /// <summary>Splits the range at the borders of blocks.</summary>
    private static IEnumerable<BlockRange> PartsOf(BlockRange range)
    {
        for (long offset = range.Offset, end; offset < range.End; offset = end)
        {
            end = Math.Min(range.End, offset - (offset % BlockBytes) + BlockBytes);
            yield return new(offset, end - offset);
        }
    }
}
