using System.Runtime.CompilerServices;
using Colo.Blocks;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Replication;

// A change locks its blocks, logs their extent, writes the disk, and then updates the entries in memory.
public sealed partial class CheckedDisk
{
    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        requests++;
        return this.CheckWrite(offsetBytes, source.Length) is not BlockStatus.Ok and var refusal ? new(refusal)
            : source.IsEmpty ? new(BlockStatus.Ok)
            : (flags & RequestFlags.MarksDamage) != 0 ? MarkLostAsync(new(offsetBytes, source.Length))
            : ChangeAsync(new(new(offsetBytes, source.Length), source), flags);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        this.CheckWrite(range.Offset, range.Length) != BlockStatus.Ok || range.IsEmpty
            ? disk.WriteZeroesAsync(range, flags)
            : ChangeAsync(new(range, default), flags);

    /// <summary>Writes zeroes or does nothing, so that the content is known.</summary>
    public async ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus status = this.CheckDiscard(range.Offset, range.Length);
        status = status == BlockStatus.Ok ? await WriteZeroesAsync(range, flags | RequestFlags.MayUnmap | RequestFlags.FastOnly) : status;
        return status == BlockStatus.NotSupported ? BlockStatus.Ok : status;
    }

    /// <summary>
    /// Writes the unreadable blocks of the range whose checksum this content matches. That changes nothing that a reader could have seen,
    /// so it needs no copy for a snapshot. A failure only leaves a block unreadable.
    /// </summary>
    /// <param name="content">Empty for zeroes.</param>
    /// <returns>True if it matches such a block.</returns>
    public async ValueTask<bool> RestoreAsync(BlockRange range, ReadOnlyMemory<byte> content)
    {
        if (table is not { } sums || sums.Damaged.CountSet + unreadable.CountSet == 0)
        {
            return false;
        }

        Change offered = new(range, content);
        bool matches = false;
        foreach (DirtyBitmap bad in new[] { sums.Damaged, unreadable })
        {
            for (long at = range.Offset; bad.TryFindSet(at, out BlockRange block, BlockBytes) && block.Offset < range.End; at = block.End)
            {
                using RangeLock.Held held = await locks.AcquireAsync(block);
                if (range.Contains(block) && (IsCovered(block.Offset) || HasDamage(block))
                    && await sums.FindAsync(block, offered, static (c, at, entry) => entry.Expected == c.SumAt(at)) >= 0)
                {
                    _ = await ChangeLockedAsync(offered.Part(block), block, RequestFlags.None);
                    matches = true;
                }
            }
        }

        return matches;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> ChangeAsync(Change change, RequestFlags flags)
    {
        BlockRange blocks = change.Range.ExpandTo(BlockBytes, LengthBytes);
        using RangeLock.Held held = await locks.AcquireAsync(blocks);
        return await ChangeLockedAsync(change, blocks, flags);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> ChangeLockedAsync(Change change, BlockRange blocks, RequestFlags flags)
    {
        // Zeroes get no new pages, so that mkfs and fstrim stay cheap.
        ChecksumTable? sums = table is { } open && (isOff ? HasDamage(blocks) : !change.IsZeroes || open.HasEntries(blocks)) ? open : null;
        journal.Add(blocks);
        if (sums is not null && !isOff && !activity.TryTouch(blocks) && await ActivateAsync(blocks) is not BlockStatus.Ok and var unlogged)
        {
            return unlogged;
        }

        change = sums is null || blocks == change.Range ? change : await WithEdgesAsync(sums, change, blocks);
        bool losesData = (change.First.IsDamaged && MayLoseChecksum?.Invoke(new(blocks.Offset, BlockBytes)) == false)
            || (change.Last.IsDamaged && MayLoseChecksum?.Invoke(new(blocks.End - BlockBytes, BlockBytes)) == false);
        if (losesData && (flags & RequestFlags.IsAcknowledged) == 0)
        {
            return BlockStatus.IoError;
        }

        ValueTask<BlockStatus> writing =
            change.IsZeroes ? disk.WriteZeroesAsync(change.Range, flags) : disk.WriteAsync(change.Range.Offset, change.Data, flags);
        await (sums is null || writing.IsCompleted ? ValueTask.CompletedTask : sums.PrefetchAsync(blocks.Offset));
        BlockStatus status = await writing;
        if (status == BlockStatus.Ok && unreadable.CountSet > 0)
        {
            CountRepairs(unreadable.Clear(change.Range));
        }

        if (sums is null || status == BlockStatus.NotSupported)
        {
            return status;
        }

        if (status != BlockStatus.Ok)
        {
            // Any part of it may have been written.
            await sums.UpdateAsync(blocks, 0, static (_, _, entry) => entry.IsDamaged ? entry : BlockSum.None, createsPages: false);
            return status;
        }

        DamageChanges changes = await sums.UpdateAsync(blocks, change, static (c, at, _) => c.SumAt(at), createsPages: !change.IsZeroes);
        status = changes.Count == 0 ? status : await StoreDamageAsync(sums, blocks, changes);

        // A page without space has not stored the mark either. After another failure, the mark could come back.
        return status == BlockStatus.Ok ? status
            : disk.FlushFailure is not BlockStatus.Ok and var lost ? lost
            : status == BlockStatus.NoSpace ? BlockStatus.Ok
            : await TurnOffAsync(status);
    }

    /// <summary>The rest of a partly written block is checked first. Otherwise its new checksum would cover up damage.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<Change> WithEdgesAsync(ChecksumTable sums, Change change, BlockRange blocks)
    {
        BlockRange first = new(blocks.Offset, BlockBytes), last = new(blocks.End - BlockBytes, BlockBytes);
        return change with
        {
            First = change.Range.Contains(first) ? default : await SumAfterAsync(sums, change, first),
            Last = change.Range.Contains(last) || last == first ? default : await SumAfterAsync(sums, change, last),
        };
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockSum> SumAfterAsync(ChecksumTable sums, Change change, BlockRange block)
    {
        using Scratch scratch = new(block);
        if (await ReadLockedAsync(sums, scratch.Blocks) != BlockStatus.Ok)
        {
            return !HasDamage(block) ? BlockSum.None
                : await sums.FindAsync(block, 0, static (_, _, entry) => entry == BlockSum.Lost) >= 0 ? BlockSum.Lost
                : BlockSum.Spoiled;
        }

        Change part = change.Part(block);
        Span<byte> written = scratch.Blocks.Bytes.Span.Slice((int)(part.Range.Offset - block.Offset), (int)part.Range.Length);
        written.Clear();
        part.Data.Span.CopyTo(written);
        return scratch.Blocks.SumAt(block.Offset);
    }

    /// <summary>Leaves the content as it is, for a person who tries to rescue it.</summary>
    private async ValueTask<BlockStatus> MarkLostAsync(BlockRange range)
    {
        BlockRange blocks = range.ExpandTo(BlockBytes, LengthBytes);
        using RangeLock.Held held = await locks.AcquireAsync(blocks);
        if (table is not { } sums || isOff)
        {
            HasRefusedMark = table is not null;
            return BlockStatus.NotSupported;
        }

        DamageChanges changes = await sums.UpdateAsync(blocks, 0, static (_, _, _) => BlockSum.Lost, createsPages: true);

        // An earlier attempt may have left the mark in memory only.
        return await StoreDamageAsync(sums, blocks, changes with { Count = 1 });
    }

    /// <summary>A mark of damage counts even after a crash. So it must not outlive the write that has healed its block.</summary>
    private async ValueTask<BlockStatus> StoreDamageAsync(ChecksumTable sums, BlockRange blocks, DamageChanges changes)
    {
        if (changes.Count == 0 || Capabilities.IsReadOnly)
        {
            return BlockStatus.Ok;
        }

        CountRepairs(changes.Repaired);
        isHeaderOutdated = true;
        BlockStatus flushed = await disk.FlushAsync(), stored = await sums.FlushAsync(blocks.Overlaps);
        return flushed == BlockStatus.Ok ? stored : flushed;
    }

    private void CountRepairs(long blocks)
    {
        if (blocks > 0)
        {
            Interlocked.Add(ref repairedBlocks, blocks);
            isHeaderOutdated = true;
        }
    }

    /// <param name="Data">Empty for zeroes.</param>
    /// <param name="First">The new entry of the first block, if the range has only a part of it.</param>
    /// <param name="Last">The same for the last block, unless that is the first.</param>
    private readonly record struct Change(BlockRange Range, ReadOnlyMemory<byte> Data, BlockSum First = default, BlockSum Last = default)
    {
        public bool IsZeroes => Data.IsEmpty;

        public BlockSum SumAt(long block) =>
            block < Range.Offset || block + BlockBytes > Range.End ? block <= Range.Offset ? First : Last
            : IsZeroes ? BlockSum.OfZeroes
            : BlockSum.Of(Data.Span.Slice((int)(block - Range.Offset), BlockBytes));

        public Change Part(BlockRange block)
        {
            BlockRange part = BlockRange.FromTo(Math.Max(block.Offset, Range.Offset), Math.Min(block.End, Range.End));
            return new(part, IsZeroes ? default : Data.Slice((int)(part.Offset - Range.Offset), (int)part.Length));
        }
    }
}
