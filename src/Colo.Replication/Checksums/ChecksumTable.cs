using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Colo.Blocks;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Replication;

/// <summary>
/// The entries of a disk's blocks, with a write-back cache of their pages. All ranges are whole blocks of the disk. Thread-safe, but the
/// caller must not update one block twice at the same time.
/// </summary>
/// <param name="lost">Gets the range of a page that is damaged. Its entries are none from then on.</param>
internal sealed class ChecksumTable(ILocalDisk file, long diskBytes, ChecksumBudget shared, Action<BlockRange> lost)
{
    private readonly Lock gate = new();
    private readonly Dictionary<long, Page> cached = [];

    /// <summary>The offsets in this bitmap are the numbers of the pages that exist. The others have only entries that are none.</summary>
    private readonly DirtyBitmap existing = new(PagesOf(diskBytes), grainBytes: 1);

    /// <summary>Otherwise an older image of a page could overtake a newer one.</summary>
    private readonly SemaphoreSlim writing = new(1);
    private readonly byte[] image = new byte[PageBytes];
    private ChecksumBudget budget = shared;

    /// <summary>The damaged blocks of all pages that were read so far.</summary>
    public DirtyBitmap Damaged { get; } = new(diskBytes, BlockBytes);

    public IEnumerable<long> DamagedPages => Damaged.SetRanges().SelectMany(NumbersOf).Distinct();

    public async Task OpenAsync(IEnumerable<long> damagedPages)
    {
        BlockRange pages = BlockRange.FromTo(PageBytes, Math.Clamp(file.LengthBytes, PageBytes, FileBytes(diskBytes)));
        await foreach (BlockRange data in file.DataRangesAsync(pages))
        {
            existing.Set(BlockRange.FromTo((data.Offset / PageBytes) - 1, (data.End - 1) / PageBytes));
        }

        foreach (long number in damagedPages.Where(number => number < existing.LengthBytes))
        {
            await PrefetchAsync(number * BytesPerPage);
        }
    }

    public bool HasEntries(BlockRange blocks) =>
        !blocks.IsEmpty && existing.IsAnySet(BlockRange.FromTo(blocks.Offset / BytesPerPage, PagesOf(blocks.End)));

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask PrefetchAsync(long offsetBytes)
    {
        if (existing.IsSet(offsetBytes / BytesPerPage))
        {
            (await PinAsync(offsetBytes / BytesPerPage)).Unpin();
        }
    }

    /// <summary>Returns the offset of the first block that passes the test, or -1.</summary>
    /// <param name="test">Gets the state, the block's offset and its entry.</param>
    /// <param name="testsNone">Otherwise blocks without a checksum are skipped.</param>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<long> FindAsync<T>(BlockRange blocks, T state, Func<T, long, BlockSum, bool> test, bool testsNone = false)
    {
        for (long at = blocks.Offset; at < blocks.End; at = EndOfPage(at))
        {
            Page? page = existing.IsSet(at / BytesPerPage) ? await PinAsync(at / BytesPerPage) : null;
            long end = Math.Min(blocks.End, EndOfPage(at)), block = page is not null || testsNone ? at : end;
            for (; block < end; block += BlockBytes)
            {
                BlockSum entry = page?[block] ?? BlockSum.None;
                if ((testsNone || entry != BlockSum.None) && test(state, block, entry))
                {
                    break;
                }
            }

            page?.Unpin();
            if (block < end)
            {
                return block;
            }
        }

        return -1;
    }

    /// <param name="next">Gets the state, the block's offset and its entry, and returns the new entry.</param>
    /// <param name="createsPages">If false, the blocks of pages that do not exist stay without a checksum.</param>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<DamageChanges> UpdateAsync<T>(
        BlockRange blocks, T state, Func<T, long, BlockSum, BlockSum> next, bool createsPages)
    {
        DamageChanges changes = default;
        for (long at = blocks.Offset; at < blocks.End; at = EndOfPage(at))
        {
            if (createsPages || existing.IsSet(at / BytesPerPage))
            {
                Page page = await PinAsync(at / BytesPerPage);
                for (long block = at, end = Math.Min(blocks.End, EndOfPage(at)); block < end; block += BlockBytes)
                {
                    BlockSum former = page[block], entry = next(state, block, former);
                    if (entry != former)
                    {
                        page[block] = entry;
                        changes = former.IsDamaged || entry.IsDamaged ? NoteDamage(changes, block, former, entry) : changes;
                    }
                }

                page.Unpin();
            }
        }

        return changes;
    }

    /// <summary>Makes the entries durable, in the pages whose range passes the test.</summary>
    public async Task<BlockStatus> FlushAsync(Func<BlockRange, bool> isWanted)
    {
        foreach (Page page in Pages().Where(page => isWanted(RangeOf(page.Number))))
        {
            if (await WriteBackAsync(page) is not BlockStatus.Ok and var failure)
            {
                return failure;
            }
        }

        return await file.FlushAsync();
    }

    /// <summary>Frees the pages that were not used since the last call.</summary>
    public async Task TrimAsync()
    {
        foreach (Page page in Pages())
        {
            await (page.IsUsed ? ValueTask.CompletedTask : EvictAsync(page));
            page.IsUsed = false;
        }
    }

    /// <summary>Returns the pages to the budget. Requests that are still running do not count again.</summary>
    public void Close()
    {
        lock (gate)
        {
            budget.AddPages(-cached.Count);
            budget = new();
        }
    }

    private static long EndOfPage(long offsetBytes) => ((offsetBytes / BytesPerPage) + 1) * BytesPerPage;

    private static IEnumerable<long> NumbersOf(BlockRange range) =>
        Enumerable.Range((int)(range.Offset / BytesPerPage), (int)(PagesOf(range.End) - (range.Offset / BytesPerPage)))
            .Select(number => (long)number);

    private BlockRange RangeOf(long number) => BlockRange.FromTo(number * BytesPerPage, Math.Min((number + 1) * BytesPerPage, diskBytes));

    private Page[] Pages()
    {
        lock (gate)
        {
            return [.. cached.Values];
        }
    }

    private DamageChanges NoteDamage(DamageChanges changes, long block, BlockSum former, BlockSum entry)
    {
        _ = entry.IsDamaged ? Damaged.Set(new(block, BlockBytes)) : Damaged.Clear(new(block, BlockBytes));

        // A block that came damaged from another copy says nothing about this disk.
        return new(Count: changes.Count + 1, Repaired: changes.Repaired + (entry.IsDamaged || former == BlockSum.Lost ? 0 : 1));
    }

    private ValueTask<Page> PinAsync(long number)
    {
        Page? page, victim = null;
        TaskCompletionSource loaded;
        lock (gate)
        {
            if (cached.TryGetValue(number, out page))
            {
                page.Pin();
                return page.Loaded.IsCompleted ? new(page) : WaitAsync(page);
            }

            budget.AddPages(1);
            if (budget.IsExceeded && cached.Count >= budget.MinPages)
            {
                // Any page will do, because the trim frees those that are no longer used.
                victim = cached.Values.FirstOrDefault(static other => !other.IsPinned && !other.IsLeaving);
                victim?.IsLeaving = true;
            }

            loaded = new(TaskCreationOptions.RunContinuationsAsynchronously);
            cached.Add(number, page = new(number, loaded.Task));
            page.Pin();
        }

        return LoadAsync(page, loaded, victim);

        static async ValueTask<Page> WaitAsync(Page page)
        {
            await page.Loaded;
            return page;
        }
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<Page> LoadAsync(Page page, TaskCompletionSource loaded, Page? victim)
    {
        await (victim is null ? ValueTask.CompletedTask : EvictAsync(victim));
        bool exists = existing.IsSet(page.Number);
        if (exists && await file.ReadAsync(OffsetOf(page.Number), page.Bytes) == BlockStatus.Ok && IsSealed(page.Bytes.Span, page.Number))
        {
            NoteStoredDamage(page);
        }
        else
        {
            page.Bytes.Span.Clear();
            page.IsDirty = true;
            existing.Set(new(page.Number, 1));
            if (exists)
            {
                Damaged.Clear(RangeOf(page.Number));
                lost(RangeOf(page.Number));
            }
        }

        loaded.SetResult();
        return page;
    }

    private void NoteStoredDamage(Page page)
    {
        ReadOnlySpan<uint> entries = MemoryMarshal.Cast<byte, uint>(page.Bytes.Span[..ContentBytes]);
        for (int at = 0; entries[at..].IndexOfAnyInRange(BlockSum.DamagedBit, uint.MaxValue) is >= 0 and var skipped; at++)
        {
            at += skipped;
            Damaged.Set(new((page.Number * BytesPerPage) + ((long)at * BlockBytes), BlockBytes));
        }
    }

    /// <summary>A page that cannot be written stays in memory.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask EvictAsync(Page page)
    {
        _ = page.IsDirty ? await WriteBackAsync(page) : BlockStatus.Ok;
        lock (gate)
        {
            page.IsLeaving = false;
            if (!page.IsPinned && !page.IsDirty && cached.GetValueOrDefault(page.Number) == page)
            {
                cached.Remove(page.Number);
                budget.AddPages(-1);
                page.Free();
            }
        }
    }

    /// <summary>Also waits for a write of this page that another caller has begun.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WriteBackAsync(Page page)
    {
        using Scope locked = await writing.LockAsync();
        lock (gate)
        {
            if (!page.IsDirty)
            {
                return BlockStatus.Ok;
            }

            // The pin keeps the page until the file has it.
            page.Pin(isUse: false);
            page.IsDirty = false;
        }

        page.Bytes.CopyTo(image);
        Seal(image, page.Number);
        BlockStatus status = await file.WriteAsync(OffsetOf(page.Number), image);
        if (status != BlockStatus.Ok)
        {
            page.IsDirty = true;
        }

        page.Unpin();
        return status;
    }

    /// <summary>Pinned only under the table's lock.</summary>
    private sealed class Page(long number, Task loaded)
    {
        private readonly byte[] buffer = ArrayPool<byte>.Shared.Rent(PageBytes);
        private int pins;
        private bool isDirty;

        public long Number => number;

        public Task Loaded => loaded;

        public Memory<byte> Bytes => buffer.AsMemory(0, PageBytes);

        public bool IsPinned => Volatile.Read(ref pins) > 0;

        public bool IsUsed { get; set; }

        public bool IsLeaving { get; set; }

        /// <summary>Set after a change, and cleared before the page is copied. The exchange orders that copy after it.</summary>
        public bool IsDirty
        {
            get => Volatile.Read(ref isDirty);
            set => Interlocked.Exchange(ref isDirty, value);
        }

        public BlockSum this[long offsetBytes]
        {
            get => EntryAt(offsetBytes);
            set
            {
                EntryAt(offsetBytes) = value;
                Volatile.Write(ref isDirty, true);
            }
        }

        public void Pin(bool isUse = true)
        {
            Interlocked.Increment(ref pins);
            IsUsed |= isUse;
        }

        public void Unpin() => Interlocked.Decrement(ref pins);

        public void Free() => ArrayPool<byte>.Shared.Return(buffer);

        private ref BlockSum EntryAt(long offsetBytes) =>
            ref MemoryMarshal.Cast<byte, BlockSum>(buffer.AsSpan())[(int)((offsetBytes - (number * BytesPerPage)) / BlockBytes)];
    }
}

/// <param name="Count">The entries that have changed, and are or were damaged.</param>
internal readonly record struct DamageChanges(int Count, int Repaired);
