using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

internal sealed partial class LayerFile
{
    private const int TableChunkBytes = 64 << 10;

    /// <summary>Null if the file is missing, or so damaged that its grains are unknown.</summary>
    /// <exception cref="IOException">The file cannot be read now. That says nothing about its content.</exception>
    public static async Task<LayerFile?> OpenAsync(ILayerFiles files, SnapshotIdentity snapshot, bool isReadOnly)
    {
        if (await files.OpenAsync(snapshot.Id, isReadOnly) is not { } file)
        {
            return null;
        }

        LayerFile layer = new(file, snapshot);
        bool isLoaded = false;
        try
        {
            isLoaded = file.LengthBytes == layer.layout.FileBytes && await layer.TryLoadAsync(isReadOnly);
            return isLoaded ? layer : null;
        }
        finally
        {
            await (isLoaded ? ValueTask.CompletedTask : file.DisposeAsync());
        }
    }

    private async Task<bool> TryLoadAsync(bool isReadOnly)
    {
        // The former process may have died before or in a flush. Only what the medium has counts.
        Require(await file.FlushAsync(), "flush");
        Require(await DropCacheAsync(), "read");
        if (await ReadHeaderAsync() is not { } header)
        {
            return false;
        }

        DirtyBitmap usedSlots = NoSlots();
        List<long> late = [];
        uint lastBatch = header.Batch;
        await ForEachEntryAsync((grain, entry) =>
        {
            lastBatch = Math.Max(lastBatch, entry.Batch);
            Adopt(grain, entry, usedSlots);
            if (entry.Batch > header.Batch && entry.HasData)
            {
                late.Add(grain);
            }
            else
            {
                MarkDurable(grain);
            }
        });
        int discarded = await CheckLateEntriesAsync(late, isReadOnly);
        if (Durable.CountSet < header.Entries)
        {
            return false;
        }

        CollectFreeSlots(usedSlots);
        (flushedBatch, batch) = (lastBatch, lastBatch + 1);
        if (!isReadOnly && lastBatch > header.Batch)
        {
            Require(discarded > 0 ? await file.FlushAsync() : BlockStatus.Ok, "flush");
            await WriteHeaderAsync();
        }

        return true;
    }

    private async Task<LayerHeader?> ReadHeaderAsync()
    {
        byte[] slots = new byte[TableAt];
        Require(await file.ReadAsync(0, slots), "read");
        LayerHeader?[] headers = [LayerHeader.Parse(slots), LayerHeader.Parse(slots.AsSpan(HeaderSlotBytes))];
        return headers.Where(header => header?.Number == number && header.Value.DiskBytes == layout.DiskBytes)
            .MaxBy(header => header!.Value.Batch);
    }

    /// <summary>Reads only the allocated parts of the table.</summary>
    private async Task ForEachEntryAsync(Action<long, LayerEntry> visit)
    {
        byte[] chunk = new byte[TableChunkBytes];
        await foreach (BlockRange data in file.DataRangesAsync(BlockRange.FromTo(TableAt, layout.TableEnd)))
        {
            for (long at = data.Offset; at < data.End; at += chunk.Length)
            {
                int length = (int)Math.Min(chunk.Length, data.End - at);
                Require(await file.ReadAsync(at, chunk.AsMemory(0, length)), "read");
                Visit(chunk.AsSpan(0, length), (at - TableAt) / LayerEntry.Bytes, visit);
            }
        }
    }

    private static void Visit(ReadOnlySpan<byte> table, long firstGrain, Action<long, LayerEntry> visit)
    {
        for (int i = 0; table[(i * LayerEntry.Bytes)..].IndexOfAnyExcept((byte)0) is >= 0 and var skipped; i++)
        {
            i += skipped / LayerEntry.Bytes;
            visit(firstGrain + i, LayerEntry.Parse(table[(i * LayerEntry.Bytes)..], firstGrain + i));
        }
    }

    private void Adopt(long grain, LayerEntry entry, DirtyBitmap usedSlots)
    {
        NoteSlot(entry, usedSlots);
        if (entry.Slot >= layout.Slots && entry.Slot != LayerEntry.Zero)
        {
            damaged.Add(grain);
        }
    }

    /// <summary>An entry whose grain is wrong was never flushed. So its overwrite never began, and the disk still has the grain.</summary>
    private async Task<int> CheckLateEntriesAsync(List<long> grains, bool isReadOnly)
    {
        byte[] content = new byte[GrainBytes];
        int discarded = 0;
        foreach (long grain in grains)
        {
            Require(await file.ReadAsync(EntryAt(grain), content.AsMemory(0, LayerEntry.Bytes)), "read");
            LayerEntry entry = LayerEntry.Parse(content, grain);
            bool isRead = entry.Slot < layout.Slots && await file.ReadAsync(layout.SlotAt(entry.Slot), content) == BlockStatus.Ok;
            if (isRead && Linux.Crc32C.Of(content) != entry.Checksum)
            {
                Require(isReadOnly ? BlockStatus.Ok : await file.WriteAsync(EntryAt(grain), new byte[LayerEntry.Bytes]), "write");
                discarded++;
            }
            else
            {
                MarkDurable(grain);
            }
        }

        return discarded;
    }

    private DirtyBitmap NoSlots() => new(layout.Slots * GrainBytes, GrainBytes);

    private void NoteSlot(LayerEntry entry, DirtyBitmap usedSlots)
    {
        if (entry.Slot < layout.Slots)
        {
            usedSlots.Set(new(entry.Slot * (long)GrainBytes, 1));
            nextSlot = Math.Max(nextSlot, entry.Slot + 1L);
        }
    }

    /// <summary>No save may be in flight.</summary>
    private void CollectFreeSlots(DirtyBitmap usedSlots)
    {
        // This limits the memory. The next reclaim finds the other gaps.
        const int MaxFreeSlots = 1 << 20;
        Volatile.Write(ref dataGrains, usedSlots.CountSet);
        freeSlots.Clear();
        long slot = 0;
        foreach (BlockRange used in usedSlots.SetRanges().Append(new(nextSlot * GrainBytes, 0)))
        {
            for (; slot < used.Offset / GrainBytes && freeSlots.Count < MaxFreeSlots; slot++)
            {
                freeSlots.Enqueue((uint)slot);
            }

            slot = used.End / GrainBytes;
        }
    }
}
