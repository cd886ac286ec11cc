using System.Runtime.CompilerServices;
using Colo.Blocks;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

// A snapshot reads a grain from its own layer, else from the next newer one that has it, else from the disk. To preserve a grain is to
// store that result in its own layer. It comes before a write to the disk, and before the removal or insertion of a newer layer.
public sealed partial class LayeredDisk
{
    /// <summary>A sequential writer, such as a database's log, then needs one flush of the layer for so many bytes.</summary>
    private const int SaveAheadBytes = 128 << 10;

    private static IEnumerable<BlockRange> RunsOf(BlockRange range)
    {
        for (long at = range.Offset; at < range.End; at += RunBytes)
        {
            yield return BlockRange.FromTo(at, Math.Min(at + RunBytes, range.End));
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> SaveOldContentAsync(Change change, ILayerRoom? limit)
    {
        using Scope inside = await users.EnterScopeAsync();
        if (target is not { } layer || layer.Within(change.Range) is not { IsEmpty: false } range)
        {
            return BlockStatus.Ok;
        }

        long first = range.Offset / GrainBytes;
        bool isSequential = first >= 2 && layer.File!.Has(first - 1) && layer.File.Has(first - 2) && !layer.File.Has(first);
        long end = isSequential ? range.ExpandTo(SaveAheadBytes, layer.LengthBytes).End : range.End;
        BlockStatus status = await PreserveAsync(layer, BlockRange.FromTo(range.Offset, end), limit, change);
        return status == BlockStatus.NoSpace && end > range.End ? await PreserveAsync(layer, range, limit, change) : status;
    }

    /// <summary>The caller is inside the gate. The grains are durable after the layer's next flush.</summary>
    /// <param name="change">If it is given, grains that it would not alter are skipped.</param>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> PreserveAsync(Layer layer, BlockRange range, ILayerRoom? limit, Change? change = null)
    {
        foreach (BlockRange part in RunsOf(layer.Within(range).ExpandTo(GrainBytes, layer.LengthBytes)))
        {
            using RangeLock.Held held = await grains.AcquireAsync(part);
            if (Lacking(layer.File!, part) is not { IsEmpty: false } lacking)
            {
                continue;
            }

            using GrainRun run = new(lacking);
            BlockStatus status = await ReadRunAsync(layer, run);
            ulong wanted = status == BlockStatus.Ok ? GrainsToSave(layer.File!, run, change) : 0;
            wanted &= run.Unreadable != 0 && change is { } write ? ~await FindUnalteredAsync(run, write) : wanted;
            status = wanted != 0 ? await FlushOlderCopiesAsync(layer, run) : status;
            status = status == BlockStatus.Ok ? await run.SaveInAsync(layer.File!, wanted, limit) : status;
            if (status != BlockStatus.Ok)
            {
                return status;
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>
    /// The files reach the medium in any order. An older snapshot that lost its copy of a grain would read this layer's, which includes
    /// the deferred writes from before the cut.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> FlushOlderCopiesAsync(Layer layer, GrainRun run)
    {
        Layer[] layers = chain;
        for (int i = Array.IndexOf(layers, layer) - 1; i >= 0; i--)
        {
            if (layers[i].File is { } file && file.HasUnflushed(run.FirstGrain, run.Count))
            {
                if (await FlushAsync(file) is not BlockStatus.Ok and var failure)
                {
                    return failure;
                }

                Bugs.Check(!file.HasUnflushed(run.FirstGrain, run.Count), "older layers have a grain durably before a newer one saves it");
            }
        }

        return Bugs.IsSet ? BlockStatus.Shutdown : BlockStatus.Ok;
    }

    /// <summary>The range from the first to the last grain that the layer lacks.</summary>
    private static BlockRange Lacking(LayerFile file, BlockRange range)
    {
        long first = range.Offset / GrainBytes, end = (range.End + GrainBytes - 1) / GrainBytes;
        for (; first < end && file.Has(first); first++)
        {
        }

        for (; first < end && file.Has(end - 1); end--)
        {
        }

        return first == end ? default : BlockRange.FromTo(first * GrainBytes, Math.Min(end * GrainBytes, range.End));
    }

    private static ulong GrainsToSave(LayerFile file, GrainRun run, Change? change)
    {
        ulong wanted = 0;
        for (int i = 0; i < run.Count; i++)
        {
            ReadOnlySpan<byte> present = run.Exact(i, i + 1).Span;
            bool isCovered = change?.Range.Overlaps(new(run.OffsetOf(i), present.Length)) == true;
            bool stays = isCovered && run.IsReadable(i) && !change!.Value.Alters(run.OffsetOf(i), present);
            wanted |= stays || file.Has(run.FirstGrain + i) ? 0 : 1UL << i;
        }

        return wanted;
    }

    /// <summary>The unreadable grains that the change leaves alone. A repair of their bad blocks then heals the snapshot too.</summary>
    private async Task<ulong> FindUnalteredAsync(GrainRun run, Change change)
    {
        ulong unaltered = 0;
        for (int i = 0; i < run.Count; i++)
        {
            long from = Math.Max(run.OffsetOf(i), change.Range.Offset), to = Math.Min(run.OffsetOf(i + 1), change.Range.End);
            Memory<byte> present = run.Padded(i, i + 1)[..(int)Math.Max(to - from, 0)];
            bool stays = !run.IsReadable(i)
                && (from >= to || (await deferred.ReadAsync(from, present) == BlockStatus.Ok && !change.Alters(from, present.Span)));
            unaltered |= stays ? 1UL << i : 0;
        }

        return unaltered;
    }

    /// <summary>Reads what a snapshot holds, and marks the grains that cannot be read. The caller has locked the range.</summary>
    private async ValueTask<BlockStatus> ReadRunAsync(Layer layer, GrainRun run)
    {
        Layer[] layers = chain;
        int position = Array.IndexOf(layers, layer);
        if (!Bugs.Check(position >= 0, "a snapshot is read only while its layer is in the chain"))
        {
            return BlockStatus.Shutdown;
        }

        for (int first = 0, end; first < run.Count; first = end)
        {
            LayerFile? holder = HolderOf(layers, position, run.FirstGrain + first);
            for (end = first + 1; holder is null && end < run.Count && HolderOf(layers, position, run.FirstGrain + end) is null;)
            {
                end++;
            }

            // The second attempt finds the grains that are bad, and passes an error that does not last.
            bool isRead = await ReadAsync(holder, run, first, end) == BlockStatus.Ok;
            for (int i = first; i < end && !isRead; i++)
            {
                BlockStatus status = await ReadAsync(holder, run, i, i + 1);
                if (status == BlockStatus.Shutdown)
                {
                    return status;
                }

                run.Unreadable |= status == BlockStatus.Ok ? 0 : 1UL << i;
            }
        }

        return BlockStatus.Ok;
    }

    private ValueTask<BlockStatus> ReadAsync(LayerFile? holder, GrainRun run, int first, int end) => holder is null
        ? deferred.ReadAsync(run.OffsetOf(first), run.Exact(first, end))
        : holder.ReadAsync(run.FirstGrain + first, run.Padded(first, end));

    private static LayerFile? HolderOf(Layer[] layers, int position, long grain)
    {
        for (int i = position; i < layers.Length; i++)
        {
            if (layers[i].File!.Has(grain))
            {
                return layers[i].File;
            }
        }

        return null;
    }
}
