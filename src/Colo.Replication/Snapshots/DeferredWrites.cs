using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Replication;

/// <summary>
/// Writes that are acknowledged, but must not reach the disk before a layer is flushed. Without this, each first write after a snapshot
/// would wait for a flush that the guest has not requested. They are as safe as in the page cache, because a log outlives the process.
/// </summary>
/// <param name="flushLayers">Must succeed before any of them is written to the disk.</param>
internal sealed class DeferredWrites(ILocalDisk disk, IWriteLog log, Func<ValueTask<BlockStatus>> flushLayers, BugLatch bugs) : IDisposable
{
    /// <summary>A larger write costs about as much as a flush.</summary>
    public const int MaxWriteBytes = 64 << 10;

    /// <summary>These limits keep the flush that a full log causes to about 4 MiB of grains.</summary>
    private const int MaxWrites = 256;
    private const int MaxLogBytes = 2 << 20;

    /// <summary>So many writes go to the disk together in the background. A full log then waits only for the last ones.</summary>
    private const int WritesPerBatch = 48;

    /// <summary>The offset, the length, and a CRC-32C of those and the data.</summary>
    private const int HeaderBytes = 16;
    private const int PageBytes = 4096;

    private readonly SemaphoreSlim turn = new(1);
    private volatile Write[] writes = [];
    private int logBytes;

    /// <summary>The first so many writes are on the disk. They stay in the list and the log until those are cleared.</summary>
    private int applied;

    /// <summary>The batch in the background. A failure is ignored, because a drain repeats the batch.</summary>
    public Task Applying { get; private set; } = Task.CompletedTask;

    /// <param name="Saver">The layer that has the old content of the whole range, if any.</param>
    internal readonly record struct Write(long OffsetBytes, ReadOnlyMemory<byte> Data, Layer? Saver = null)
    {
        public BlockRange Range => new(OffsetBytes, Data.Length);
    }

    /// <summary>Returns what a former process has left. A write that it did not complete ends the log.</summary>
    public IReadOnlyList<Write> ReadLog()
    {
        byte[] bytes = log.Read(MaxLogBytes);
        List<Write> found = [];
        for (int at = 0; found.Count < MaxWrites && Parse(bytes.AsMemory(at)) is { } write; at += HeaderBytes + write.Data.Length)
        {
            found.Add(write);
        }

        return found;
    }

    public void Adopt(IReadOnlyList<Write> logged) => (writes, logBytes) = ([.. logged], logged.Sum(w => HeaderBytes + w.Data.Length));

    public bool Overlaps(BlockRange range) => Overlaps(writes, range);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        // The list is taken first, because its writes may reach the disk during the read.
        Write[] before = writes;
        return Overlaps(before, new(Math.Max(offsetBytes, 0), destination.Length))
            ? ReadAndOverlayAsync(before, offsetBytes, destination)
            : disk.ReadAsync(offsetBytes, destination);
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents)
    {
        Write[] list = writes;
        if (!Overlaps(list, range) || disk.CheckRead(range.Offset, range.Length) != BlockStatus.Ok)
        {
            return disk.GetExtentsAsync(range, extents, maxExtents);
        }

        BlockRange first = list.Select(write => write.Range).Where(range.Overlaps).MinBy(each => each.Offset);
        if (first.Offset > range.Offset)
        {
            return disk.GetExtentsAsync(BlockRange.FromTo(range.Offset, first.Offset), extents, maxExtents);
        }

        extents.Add(new(BlockRange.FromTo(range.Offset, Math.Min(first.End, range.End)), ExtentKind.Data));
        return new(BlockStatus.Ok);
    }

    /// <summary>False if the caller must write to the disk itself, after <see cref="DrainAsync"/>.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<bool> TryAddAsync(long offsetBytes, ReadOnlyMemory<byte> data, Layer? saver)
    {
        byte[] record = new byte[HeaderBytes + data.Length];
        using Scope locked = await turn.LockAsync();
        bool isFull = writes.Length == MaxWrites || logBytes + record.Length > MaxLogBytes;
        if ((isFull && await ApplyAsync() != BlockStatus.Ok) || !await TryAllocateAsync(offsetBytes, record.AsMemory(HeaderBytes)))
        {
            return false;
        }

        Compose(record, offsetBytes, data.Span);
        if (!log.TryWrite(logBytes, record))
        {
            return false;
        }

        (writes, logBytes) = ([.. writes, new(offsetBytes, record.AsMemory(HeaderBytes), saver)], logBytes + record.Length);
        if (writes.Length % WritesPerBatch == 0 && Applying.IsCompleted)
        {
            Applying = WriteToDiskAsync(writes);
        }

        return true;
    }

    /// <summary>Writes all of them to the disk. After a failure they stay deferred, so none is lost.</summary>
    public ValueTask<BlockStatus> DrainAsync() => writes.Length == 0 ? new(BlockStatus.Ok) : DrainInTurnAsync();

    /// <summary>Call this after the flush of the layers, also for a write that is not deferred.</summary>
    public BlockStatus CheckOverwrite(BlockRange range, Layer? saver) => bugs.Check(
        saver is null || saver.HasDurably(range) || saver.Stage == SnapshotStage.Removing,
        "no grain is overwritten before its old content is durable") ? BlockStatus.Ok : BlockStatus.Shutdown;

    public void Dispose() => log.Dispose();

    private static bool Overlaps(Write[] list, BlockRange range)
    {
        foreach (Write write in list)
        {
            if (write.Range.Overlaps(range))
            {
                return true;
            }
        }

        return false;
    }

    private async ValueTask<BlockStatus> ReadAndOverlayAsync(Write[] list, long offsetBytes, Memory<byte> destination)
    {
        BlockStatus status = await disk.ReadAsync(offsetBytes, destination);
        foreach (Write write in list)
        {
            long from = Math.Max(write.OffsetBytes, offsetBytes), to = Math.Min(write.Range.End, offsetBytes + destination.Length);
            if (from < to)
            {
                write.Data.Slice((int)(from - write.OffsetBytes), (int)(to - from)).CopyTo(destination[(int)(from - offsetBytes)..]);
            }
        }

        return status;
    }

    /// <summary>A full pool must fail the write, and not a later flush. So what may be a hole is rewritten with its own bytes.</summary>
    private async ValueTask<bool> TryAllocateAsync(long offsetBytes, Memory<byte> scratch)
    {
        // Otherwise those bytes could undo a write of the batch.
        await (Overlaps(new(offsetBytes, scratch.Length)) ? Applying : Task.CompletedTask);
        return await disk.ReadAsync(offsetBytes, scratch) == BlockStatus.Ok
            && (!MayHaveHole(offsetBytes, scratch.Span) || await disk.WriteAsync(offsetBytes, scratch) == BlockStatus.Ok);
    }

    private static bool MayHaveHole(long offsetBytes, ReadOnlySpan<byte> content)
    {
        for (int at = 0, length; at < content.Length; at += length)
        {
            length = Math.Min(PageBytes - (int)((offsetBytes + at) % PageBytes), content.Length - at);
            if (content.Slice(at, length).IsAllZero())
            {
                return true;
            }
        }

        return false;
    }

    private async ValueTask<BlockStatus> DrainInTurnAsync()
    {
        using Scope locked = await turn.LockAsync();
        return writes.Length == 0 ? BlockStatus.Ok : await ApplyAsync();
    }

    /// <summary>The log is cleared before a newer write can bypass it. Otherwise the next open would undo that write.</summary>
    private async ValueTask<BlockStatus> ApplyAsync()
    {
        await Applying;
        BlockStatus status = await WriteToDiskAsync(writes);
        if (status != BlockStatus.Ok
            || !bugs.Check(applied == writes.Length, "the log is cleared only when the disk has all its writes") || !log.TryClear())
        {
            return status == BlockStatus.Ok ? BlockStatus.IoError : status;
        }

        (writes, logBytes, applied) = ([], 0, 0);
        return BlockStatus.Ok;
    }

    private async Task<BlockStatus> WriteToDiskAsync(Write[] list)
    {
        BlockStatus status = await flushLayers();
        while (status == BlockStatus.Ok && applied < list.Length)
        {
            Write next = list[applied];
            status = CheckOverwrite(next.Range, next.Saver);
            status = status == BlockStatus.Ok ? await disk.WriteAsync(next.OffsetBytes, next.Data, RequestFlags.IsAcknowledged) : status;
            applied += status == BlockStatus.Ok ? 1 : 0;
        }

        return status;
    }

    private static void Compose(Span<byte> record, long offsetBytes, ReadOnlySpan<byte> data)
    {
        BinaryPrimitives.WriteInt64LittleEndian(record, offsetBytes);
        BinaryPrimitives.WriteInt32LittleEndian(record[8..], data.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(record[12..], Crc32C.Of(record[..12], data));
        data.CopyTo(record[HeaderBytes..]);
    }

    private Write? Parse(ReadOnlyMemory<byte> rest)
    {
        if (rest.Length < HeaderBytes)
        {
            return null;
        }

        long offsetBytes = BinaryPrimitives.ReadInt64LittleEndian(rest.Span);
        int length = BinaryPrimitives.ReadInt32LittleEndian(rest.Span[8..]);
        bool fits = length > 0 && length <= rest.Length - HeaderBytes && disk.CheckRead(offsetBytes, length) == BlockStatus.Ok;
        return fits && BinaryPrimitives.ReadUInt32LittleEndian(rest.Span[12..])
            == Crc32C.Of(rest.Span[..12], rest.Span.Slice(HeaderBytes, length))
            ? new Write(offsetBytes, rest.Slice(HeaderBytes, length))
            : null;
    }
}
