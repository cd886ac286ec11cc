using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>
/// The saved grains of one snapshot. Grains are appended, so random writes to the disk stay sequential here. A grain and its entry share
/// one flush. Thread-safe, but the caller must not save or read one grain twice at the same time.
/// </summary>
internal sealed partial class LayerFile : IAsyncDisposable
{
    private readonly ILocalDisk file;
    private const int PageBytes = 4096;

    private readonly LayerLayout layout;

    /// <summary>Has a bit for each page of the table that has an entry.</summary>
    private readonly DirtyBitmap tablePages;
    private readonly long number;

    /// <summary>A flush drains this gate, so that every entry of its batch is written before it begins. So does a reclaim.</summary>
    private readonly RequestGate saving = new();
    private readonly SemaphoreSlim flushing = new(1);
    private readonly Lock guard = new();
    private readonly HashSet<long> unflushed = [];
    private readonly HashSet<long> damaged = [];
    private readonly Queue<uint> freeSlots = [];
    private long nextSlot;
    private long dataGrains;
    private volatile uint batch = 1;
    private uint flushedBatch;
    private bool hasUnflushedHeader;

    private LayerFile(ILocalDisk file, SnapshotIdentity snapshot)
    {
        (this.file, layout, number) = (file, new(snapshot.SizeBytes), snapshot.Number);
        Durable = new(snapshot.SizeBytes, GrainBytes);
        tablePages = new(snapshot.SizeBytes, PageBytes / LayerEntry.Bytes * GrainBytes);
    }

    /// <summary>The grains that may be overwritten on the disk. Bits are never cleared.</summary>
    public DirtyBitmap Durable { get; }

    public BlockStatus FlushFailure => file.FlushFailure;

    public long UsedBytes => (Volatile.Read(ref dataGrains) * GrainBytes) + (tablePages.CountSet * PageBytes);

    public int UnflushedGrains
    {
        get
        {
            lock (guard)
            {
                return unflushed.Count;
            }
        }
    }

    /// <summary>Grains of this snapshot that could not be read, here or in a newer layer.</summary>
    public long[] Damaged
    {
        get
        {
            lock (guard)
            {
                return [.. damaged];
            }
        }
    }

    private long FreeSlots => layout.Slots - nextSlot + freeSlots.Count;

    public static async Task<LayerFile> CreateAsync(ILayerFiles files, SnapshotIdentity snapshot)
    {
        LayerFile layer = new(await files.CreateAsync(snapshot.Id, new LayerLayout(snapshot.SizeBytes).FileBytes), snapshot);
        try
        {
            // Both slots are allocated now, so that a flush needs no space.
            byte[] header = new LayerHeader(layer.number, snapshot.SizeBytes, 0, 0).ToSlot();
            layer.Require(await layer.file.WriteAsync(0, (byte[])[.. header, .. header]), "write");
            layer.Require(await layer.file.FlushAsync(), "flush");
            return layer;
        }
        catch
        {
            await layer.DisposeAsync();
            throw;
        }
    }

    public bool Has(long grain)
    {
        lock (guard)
        {
            return grain < layout.Grains && (unflushed.Contains(grain) || Durable.IsSet(grain * GrainBytes));
        }
    }

    public bool HasUnflushed(long firstGrain, int count)
    {
        lock (guard)
        {
            for (long grain = firstGrain; grain < firstGrain + count && unflushed.Count > 0; grain++)
            {
                if (unflushed.Contains(grain))
                {
                    return true;
                }
            }

            return false;
        }
    }

    public void NoteRead(long grain, bool isReadable)
    {
        lock (guard)
        {
            _ = isReadable ? damaged.Remove(grain) : damaged.Add(grain);
        }
    }

    /// <summary>Reads a grain that the layer has. Content with a wrong checksum is an I/O error.</summary>
    public async ValueTask<BlockStatus> ReadAsync(long grain, Memory<byte> destination)
    {
        BlockStatus status = await file.ReadAsync(EntryAt(grain), destination[..LayerEntry.Bytes]);
        if (status != BlockStatus.Ok)
        {
            return status;
        }

        LayerEntry entry = LayerEntry.Parse(destination.Span, grain);
        destination.Span.Clear();
        status = entry.HasData ? await file.ReadAsync(layout.SlotAt(entry.Slot), destination) : BlockStatus.Ok;
        bool isRight = entry.Slot == LayerEntry.Zero || (entry.HasData && Crc32C.Of(destination.Span) == entry.Checksum);
        return status == BlockStatus.Ok && !isRight ? BlockStatus.IoError : status;
    }

    /// <summary>Saves consecutive grains, at most a run. They are durable after the next flush.</summary>
    /// <param name="unreadable">Has a bit for each grain whose content is unknown.</param>
    /// <param name="replaces">An open must not discard these entries, because the disk may no longer have their content.</param>
    public async ValueTask<BlockStatus> SaveAsync(long firstGrain, ReadOnlyMemory<byte> grains, ulong unreadable, bool replaces = false)
    {
        BlockStatus status = BlockStatus.Ok;
        for (int done = 0, total = grains.Length / GrainBytes, most = total; done < total && status == BlockStatus.Ok;)
        {
            int count = Math.Min(most, total - done);
            ReadOnlyMemory<byte> part = grains.Slice(done * GrainBytes, count * GrainBytes);
            if (await TrySaveAsync(firstGrain + done, part, unreadable >> done, replaces) is { } result)
            {
                (status, done) = (result, done + count);
            }
            else
            {
                // Each grain has one entry, so at least the spare slots can always be reclaimed.
                most = Math.Min(count, layout.SpareSlots);
                status = await ReclaimSlotsAsync(wanted: most);
            }
        }

        return status;
    }

    /// <summary>Makes all grains durable that were saved before the call. Concurrent callers share a flush.</summary>
    public async ValueTask<BlockStatus> FlushAsync()
    {
        uint wanted = batch;
        using Scope locked = await flushing.LockAsync();
        return flushedBatch >= wanted || UnflushedGrains == 0 ? BlockStatus.Ok : await FlushBatchAsync();
    }

    /// <summary>Frees the slots of a layer that is being removed. Their entries stay. A failure only leaves a slot allocated.</summary>
    /// <param name="unneeded">The grains that no snapshot reads from this layer. The others are kept.</param>
    public async Task DiscardAsync(BlockRange[] runs, DirtyBitmap unneeded)
    {
        DirtyBitmap slots = NoSlots();
        foreach (BlockRange run in runs)
        {
            byte[] table = new byte[(run.Length + GrainBytes - 1) / GrainBytes * LayerEntry.Bytes];
            bool isRead = await file.ReadAsync(EntryAt(run.Offset / GrainBytes), table) == BlockStatus.Ok;
            Visit(isRead ? table : [], run.Offset / GrainBytes, (grain, entry) =>
            {
                if (entry.Slot < layout.Slots && (grain >= unneeded.GrainCount || unneeded.IsSet(grain * GrainBytes)))
                {
                    slots.Set(new(entry.Slot * (long)GrainBytes, 1));
                }
            });
        }

        foreach (BlockRange range in slots.SetRanges())
        {
            await file.DiscardAsync(new(layout.SlotAt(0) + range.Offset, range.Length));
        }
    }

    /// <summary>Flushes the last header, so that later damage to those grains is not mistaken for an interrupted save.</summary>
    public async ValueTask DisposeAsync()
    {
        _ = hasUnflushedHeader ? await file.FlushAsync() : BlockStatus.Ok;
        await file.DisposeAsync();
    }

    public ValueTask<BlockStatus> DropCacheAsync() => file.DropCacheAsync(new(0, file.LengthBytes));

    /// <summary>Closes a file that is about to be deleted.</summary>
    public ValueTask AbandonAsync() => file.DisposeAsync();

    /// <summary>Null if too few slots are free.</summary>
    private async ValueTask<BlockStatus?> TrySaveAsync(long firstGrain, ReadOnlyMemory<byte> grains, ulong unreadable, bool replaces)
    {
        using Scope inside = await saving.EnterScopeAsync();
        LayerEntry[] entries = new LayerEntry[grains.Length / GrainBytes];
        if (!TryPlace(entries, grains.Span, unreadable))
        {
            return null;
        }

        BlockStatus status = await WriteGrainsAsync(entries, grains);
        status = status == BlockStatus.Ok && replaces ? await file.FlushAsync() : status;
        if (status != BlockStatus.Ok)
        {
            Free(entries);
            return status;
        }

        // If this write fails, some entries may exist all the same. So only a reclaim frees their slots.
        status = await file.WriteAsync(EntryAt(firstGrain), TableOf(entries, firstGrain));
        if (status == BlockStatus.Ok)
        {
            NoteSaved(entries, firstGrain);
        }

        return status;
    }

    /// <summary>
    /// Frees the slots that no entry names. A discarded entry, a failed write of the table and a repair each leave such a slot behind.
    /// </summary>
    private async ValueTask<BlockStatus> ReclaimSlotsAsync(int wanted)
    {
        using Scope locked = await flushing.LockAsync();
        using Scope paused = saving.HoldScope();
        try
        {
            await saving.DrainAsync();
            if (FreeSlots >= wanted)
            {
                return BlockStatus.Ok;
            }

            // Without this flush, a power cut could bring back an entry whose slot has been used again.
            if (await file.FlushAsync() is not BlockStatus.Ok and var failure)
            {
                return failure;
            }

            DirtyBitmap usedSlots = NoSlots();
            await ForEachEntryAsync((_, entry) => NoteSlot(entry, usedSlots));
            CollectFreeSlots(usedSlots);
            return FreeSlots >= wanted ? BlockStatus.Ok : BlockStatus.NoSpace;
        }
        catch (Exception e) when (e is IOException or VolumeFaultException)
        {
            return BlockStatus.IoError;
        }
    }

    private async ValueTask<BlockStatus> FlushBatchAsync()
    {
        long[] grains;
        saving.Hold();
        await saving.DrainAsync();
        lock (guard)
        {
            grains = [.. unflushed];
        }

        uint flushed = batch++;
        saving.Release();
        if (await file.FlushAsync() is not BlockStatus.Ok and var failure)
        {
            return failure;
        }

        lock (guard)
        {
            Array.ForEach(grains, MarkDurable);
            unflushed.ExceptWith(grains);
        }

        flushedBatch = flushed;
        await WriteHeaderAsync();
        return BlockStatus.Ok;
    }

    /// <summary>A failure does no harm. The next open then checks more entries.</summary>
    private async ValueTask WriteHeaderAsync()
    {
        LayerHeader header = new(number, layout.DiskBytes, flushedBatch, Durable.CountSet);
        hasUnflushedHeader = await file.WriteAsync(flushedBatch % 2 * HeaderSlotBytes, header.ToSlot()) == BlockStatus.Ok;
    }

    private void MarkDurable(long grain)
    {
        Durable.Set(new(grain * GrainBytes, 1));
        tablePages.Set(new(grain * GrainBytes, 1));
    }

    private bool TryPlace(LayerEntry[] entries, ReadOnlySpan<byte> grains, ulong unreadable)
    {
        int needed = 0;
        for (int i = 0; i < entries.Length; i++)
        {
            ReadOnlySpan<byte> grain = grains.Slice(i * GrainBytes, GrainBytes);
            entries[i] = (unreadable >> i & 1) != 0 ? new(batch, LayerEntry.Unreadable, 0)
                : grain.IsAllZero() ? new(batch, LayerEntry.Zero, 0)
                : new(batch, 0, Crc32C.Of(grain));
            needed += entries[i].HasData ? 1 : 0;
        }

        lock (guard)
        {
            if (needed > FreeSlots)
            {
                return false;
            }

            for (int i = 0; i < entries.Length; i++)
            {
                // A slot whose write has failed comes last, because its sector may be bad.
                entries[i] = !entries[i].HasData ? entries[i]
                    : entries[i] with { Slot = nextSlot < layout.Slots ? (uint)nextSlot++ : freeSlots.Dequeue() };
            }

            return true;
        }
    }

    private async ValueTask<BlockStatus> WriteGrainsAsync(LayerEntry[] entries, ReadOnlyMemory<byte> grains)
    {
        BlockStatus status = BlockStatus.Ok;
        for (int first = 0, end; first < entries.Length && status == BlockStatus.Ok; first = end)
        {
            for (end = first + 1; end < entries.Length && entries[end].HasData && entries[end].Slot == entries[end - 1].Slot + 1L;)
            {
                end++;
            }

            status = entries[first].HasData
                ? await file.WriteAsync(layout.SlotAt(entries[first].Slot), grains[(first * GrainBytes)..(end * GrainBytes)])
                : status;
        }

        return status;
    }

    private static byte[] TableOf(LayerEntry[] entries, long firstGrain)
    {
        byte[] table = new byte[entries.Length * LayerEntry.Bytes];
        for (int i = 0; i < entries.Length; i++)
        {
            entries[i].WriteTo(table.AsSpan(i * LayerEntry.Bytes), firstGrain + i);
        }

        return table;
    }

    private void NoteSaved(LayerEntry[] entries, long firstGrain)
    {
        lock (guard)
        {
            for (int i = 0; i < entries.Length; i++)
            {
                unflushed.Add(firstGrain + i);
                NoteRead(firstGrain + i, isReadable: entries[i].Slot != LayerEntry.Unreadable);
                dataGrains += entries[i].HasData ? 1 : 0;
            }
        }
    }

    private void Free(LayerEntry[] entries)
    {
        lock (guard)
        {
            foreach (LayerEntry entry in entries.Where(entry => entry.HasData))
            {
                freeSlots.Enqueue(entry.Slot);
            }
        }
    }

    private void Require(BlockStatus status, string request) => status.Require($"a {request} of the layer {SnapshotIdentity.IdOf(number)}");
}
