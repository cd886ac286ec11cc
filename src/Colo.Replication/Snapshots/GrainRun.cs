using System.Buffers;
using Colo.Blocks;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>Consecutive grains in a rented buffer, at most a run. A partial last grain is padded with zeroes.</summary>
internal sealed class GrainRun(BlockRange range) : IDisposable
{
    private readonly byte[] buffer = ArrayPool<byte>.Shared.Rent((int)((range.Length + GrainBytes - 1) / GrainBytes * GrainBytes));

    public BlockRange Range => range;

    public long FirstGrain => range.Offset / GrainBytes;

    public int Count => (int)((range.Length + GrainBytes - 1) / GrainBytes);

    /// <summary>Has a bit for each grain that could not be read.</summary>
    public ulong Unreadable { get; set; }

    public bool IsReadable(int index) => (Unreadable >> index & 1) == 0;

    public long OffsetOf(int index) => range.Offset + ((long)index * GrainBytes);

    public Memory<byte> Padded(int first, int end) => buffer.AsMemory(first * GrainBytes, (end - first) * GrainBytes);

    public Memory<byte> Exact(int first, int end) =>
        Padded(first, end)[..(int)(Math.Min(OffsetOf(end), range.End) - OffsetOf(first))];

    public async ValueTask<BlockStatus> SaveInAsync(LayerFile file, ulong wanted, ILayerRoom? limit, bool replaces = false)
    {
        BlockStatus status = BlockStatus.Ok;
        buffer.AsSpan((int)range.Length, (Count * GrainBytes) - (int)range.Length).Clear();
        if (limit is not null && SlotBytesOf(wanted) is > 0 and var bytes && !await limit.TryTakeAsync(bytes))
        {
            return BlockStatus.NoSpace;
        }

        for (int first = 0, end; first < Count && status == BlockStatus.Ok; first = end + 1)
        {
            for (end = first; end < Count && (wanted >> end & 1) != 0;)
            {
                end++;
            }

            status = end > first ? await file.SaveAsync(FirstGrain + first, Padded(first, end), Unreadable >> first, replaces) : status;
        }

        return status;
    }

    public void Dispose() => ArrayPool<byte>.Shared.Return(buffer);

    /// <summary>Zeroes and unreadable grains take no slot.</summary>
    private long SlotBytesOf(ulong wanted)
    {
        long bytes = 0;
        for (int i = 0; i < Count; i++)
        {
            bytes += (wanted >> i & 1) != 0 && IsReadable(i) && !Exact(i, i + 1).Span.IsAllZero() ? GrainBytes : 0;
        }

        return bytes;
    }
}
