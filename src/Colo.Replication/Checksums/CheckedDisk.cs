using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging;
using static Colo.Replication.ChecksumFormat;

namespace Colo.Replication;

/// <summary>
/// Turns silent damage of a disk into a read error, which the layers above repair from the other copy. A fault of the checksums themselves
/// only uncovers their blocks. See README.md.
/// </summary>
public sealed partial class CheckedDisk : ILocalDisk, IActivityStore, IActivityOwner
{
    private const int MaxReportedRanges = 16;

    /// <summary>A query of a hole reads the checksums of at most this much of the disk.</summary>
    private const long MaxHoleBytes = 1L << 30;

    private readonly ILocalDisk disk;
    private readonly CheckedDiskOptions options;

    /// <summary>Held by each change of blocks or of their entries.</summary>
    private readonly RangeLock locks = new();

    /// <summary>The extents whose entries in the file may be outdated. A crash uncovers them.</summary>
    private readonly ActivityLog activity;

    /// <summary>Narrows those extents to blocks, unless the machine has restarted.</summary>
    private readonly WriteJournal journal;

    /// <summary>The blocks in which a mismatch proves nothing.</summary>
    private readonly DirtyBitmap uncovered;

    /// <summary>The extents that need to be read, because a block is uncovered or has no checksum. The offsets are their numbers.</summary>
    private readonly DirtyBitmap incomplete;
    private readonly long extentBytes;

    /// <summary>Blocks that the disk itself has failed to read.</summary>
    private readonly DirtyBitmap unreadable;
    private ILocalDisk? file;

    /// <summary>Null if the file cannot be opened. Requests then only pass through.</summary>
    private volatile ChecksumTable? table;

    /// <summary>The next open discards the file. Until then, only the marks of damage count.</summary>
    private volatile bool isOff;
    private long repairedBlocks;
    private volatile bool isHeaderOutdated;
    private volatile bool hasGaps;
    private long stamp;

    /// <summary>Approximate. The covering pauses while it rises.</summary>
    private long requests;

    private CheckedDisk(ILocalDisk disk, CheckedDiskOptions options)
    {
        (this.disk, this.options, extentBytes) = (disk, options, ActivityLog.ExtentBytesOf(disk.LengthBytes));

        // A write that misses waits for both copies in turn, and for the primary's own log. So this one grows faster.
        activity = new(this, LengthBytes) { MissesPerDoubling = 8 };
        journal = new(Capabilities.IsReadOnly ? null : options.File.Journal, LengthBytes);
        uncovered = new(LengthBytes, BlockBytes);
        incomplete = new(((LengthBytes - 1) / extentBytes) + 1, grainBytes: 1);
        openedAt = options.Time.GetUtcNow();
        unreadable = new(LengthBytes, BlockBytes);
    }

    public long LengthBytes => disk.LengthBytes;

    public DeviceCapabilities Capabilities => disk.Capabilities;

    public BlockStatus FlushFailure => disk.FlushFailure;

    /// <summary>
    /// Called before a part of a damaged block is written. From then on, only a copy in sync can prove its content. False fails the write.
    /// </summary>
    internal Func<BlockRange, bool>? MayLoseChecksum { get; set; }

    internal BugLatch Bugs { get; } = new();

    /// <summary>False while a read may return old damage, because its block has no checksum yet.</summary>
    internal bool ChecksAllData => table is not null && !isOff && !hasGaps;

    /// <summary>
    /// A resync could not mark a block as damaged, because the checksums have failed since the open. A new open turns them on again. If
    /// that fails too, this stays false, so that the copy is replaced like any other whose resyncs fail.
    /// </summary>
    internal bool HasRefusedMark { get; private set; }

    /// <summary>Owns the disk, also if it throws. With a read-only disk, no file changes.</summary>
    /// <exception cref="IOException">The state cannot be stored.</exception>
    public static async Task<CheckedDisk> OpenAsync(ILocalDisk disk, CheckedDiskOptions options)
    {
        CheckedDisk opened = new(disk, options);
        try
        {
            await opened.BeginAsync();
            return opened;
        }
        catch
        {
            opened.table = null;
            await opened.DisposeAsync();
            throw;
        }
    }

    /// <summary>Does no I/O.</summary>
    public ChecksumReport Report()
    {
        ChecksumTable? sums = table;
        DirtyBitmap damaged = sums?.Damaged ?? unreadable;
        if (sums is not null && unreadable.CountSet > 0)
        {
            damaged = new(LengthBytes, BlockBytes);
            damaged.UnionWith(sums.Damaged);
            damaged.UnionWith(unreadable);
        }

        IEnumerable<BlockRange> ranges = damaged.CountSet == 0 ? [] : damaged.SetRanges().Take(MaxReportedRanges);
        long uncoveredBytes = IncompleteExtents().Sum(extent => ActivityLog.RangeOf(extent, LengthBytes).Length);
        return new()
        {
            CoveredBytes = sums is null || isOff ? 0 : LengthBytes - uncoveredBytes,
            DamagedBytes = damaged.SetBytes,
            Damaged = { ranges.Select(range => new DiskRange { OffsetBytes = range.Offset, LengthBytes = range.Length }) },
            RepairedBlocks = Interlocked.Read(ref repairedBlocks),
            RevisedSince = Volatile.Read(ref revisedBlocks) > 0 ? Timestamp.FromDateTimeOffset(openedAt) : null,
        };
    }

    /// <summary>True if a checksum has shown that a block of the range is wrong. The disk itself works.</summary>
    public bool HasDamage(BlockRange range) => table?.Damaged is { CountSet: > 0 } damaged && damaged.IsAnySet(range);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        requests++;
        if (table is not { } sums || destination.IsEmpty || this.CheckRead(offsetBytes, destination.Length) != BlockStatus.Ok)
        {
            return disk.ReadAsync(offsetBytes, destination);
        }

        return (offsetBytes | (long)destination.Length) % BlockBytes == 0
            ? ReadBlocksAsync(sums, new(offsetBytes, destination))
            : ReadPartsAsync(sums, offsetBytes, destination);
    }

    /// <summary>The checksums are not synced. The extents that they lag behind in are logged instead.</summary>
    public ValueTask<BlockStatus> FlushAsync() => disk.FlushAsync();

    public ValueTask<BlockStatus> DropCacheAsync(BlockRange range) => disk.DropCacheAsync(range);

    /// <summary>A hole that should have data counts as data. Otherwise a backup or a resync would skip it without a check.</summary>
    public async ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        int first = extents.Count;
        BlockStatus status = await disk.GetExtentsAsync(range, extents, maxExtents);
        for (int i = first; i < extents.Count && status == BlockStatus.Ok && table is { } sums; i++)
        {
            if ((extents[i].Kind & ExtentKind.Zero) != 0 && await CheckHoleAsync(sums, extents[i]) is var part && part != extents[i])
            {
                while (extents.Count > i)
                {
                    extents.RemoveAt(extents.Count - 1);
                }

                extents.Add(part);
            }
        }

        return status;
    }

    /// <summary>Returns the hole, or the extent with which it begins.</summary>
    private async ValueTask<BlockExtent> CheckHoleAsync(ChecksumTable sums, BlockExtent hole)
    {
        if (!sums.HasEntries(hole.Range))
        {
            return hole;
        }

        BlockRange range = new(hole.Range.Offset, Math.Min(hole.Range.Length, MaxHoleBytes));
        long data = await sums.FindAsync(range.ExpandTo(BlockBytes, LengthBytes), 0, static (_, _, entry) => entry != BlockSum.OfZeroes);
        return data < 0 ? hole with { Range = range }
            : data > range.Offset ? hole with { Range = BlockRange.FromTo(range.Offset, data) }
            : new(new(range.Offset, Math.Min(range.Length, CoverStepBytes)), ExtentKind.Data);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> ReadPartsAsync(ChecksumTable sums, long offsetBytes, Memory<byte> destination)
    {
        using Scratch whole = new(new BlockRange(offsetBytes, destination.Length).ExpandTo(BlockBytes, LengthBytes));
        BlockStatus status = await ReadBlocksAsync(sums, whole.Blocks);
        if (status == BlockStatus.Ok)
        {
            whole.Blocks.Bytes.Slice((int)(offsetBytes - whole.Blocks.Offset), destination.Length).CopyTo(destination);
        }

        return status;
    }

    /// <summary>Takes no lock unless it finds a mismatch, which a write in flight causes too.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> ReadBlocksAsync(ChecksumTable sums, Blocks read)
    {
        ValueTask<BlockStatus> reading = disk.ReadAsync(read.Offset, read.Bytes);
        await (reading.IsCompleted ? ValueTask.CompletedTask : sums.PrefetchAsync(read.Offset));
        BlockStatus status = NoteRead(read.Range, await reading);
        if (status != BlockStatus.Ok || await sums.FindAsync(read.Range, (this, read), Inspect, testsNone: true) < 0)
        {
            return status;
        }

        using RangeLock.Held held = await locks.AcquireAsync(read.Range);
        return await ReadLockedAsync(sums, read);
    }

    private async ValueTask<BlockStatus> ReadLockedAsync(ChecksumTable sums, Blocks read)
    {
        BlockStatus status = NoteRead(read.Range, await disk.ReadAsync(read.Offset, read.Bytes));
        if (status != BlockStatus.Ok || await sums.FindAsync(read.Range, (this, read), Contradicts) < 0)
        {
            return status;
        }

        if (await sums.FindAsync(read.Range, (this, read), static (s, at, entry) => !entry.IsDamaged && Contradicts(s, at, entry)) >= 0)
        {
            // After a failed writeback, Linux returns older content of either file, and reports that only to a flush.
            BlockStatus flushed = await disk.FlushAsync();
            flushed = flushed == BlockStatus.Ok ? await file!.FlushAsync() : flushed;
            if (flushed != BlockStatus.Ok)
            {
                return flushed == BlockStatus.Shutdown ? flushed : BlockStatus.IoError;
            }

            await disk.DropCacheAsync(read.Range);
            status = NoteRead(read.Range, await disk.ReadAsync(read.Offset, read.Bytes));
        }

        return status == BlockStatus.Ok ? await JudgeAsync(sums, read) : status;
    }

    /// <summary>Marks the blocks that contradict their entries as damaged, and unmarks those that are right again.</summary>
    private async ValueTask<BlockStatus> JudgeAsync(ChecksumTable sums, Blocks read)
    {
        DamageChanges changes = await sums.UpdateAsync(
            read.Range,
            (Owner: this, Read: read),
            static (s, at, entry) => entry.Expected == s.Read.SumAt(at) ? entry.Expected
                : entry != BlockSum.None && s.Owner.IsCovered(at) ? entry.Damaged
                : entry,
            createsPages: false);
        if (changes.Count > changes.Repaired)
        {
            options.Log.BlocksDamaged(options.Uid, changes.Count - changes.Repaired, read.Range);
        }

        // A mark that cannot be stored stays in memory, and the next open finds the mismatch again.
        _ = await StoreDamageAsync(sums, read.Range, changes);
        return sums.Damaged.IsAnySet(read.Range) ? BlockStatus.IoError : BlockStatus.Ok;
    }

    /// <summary>Also notices data without a checksum, as a failed write or a lost part of the file leaves it.</summary>
    private static bool Inspect((CheckedDisk Owner, Blocks Read) state, long at, BlockSum entry)
    {
        if (entry == BlockSum.None && !state.Owner.incomplete.IsSet(at / state.Owner.extentBytes) && !state.Read.At(at).IsAllZero())
        {
            state.Owner.NoteMissingEntries(new(at, BlockBytes));
        }

        return entry != BlockSum.None && Contradicts(state, at, entry);
    }

    private static bool Contradicts((CheckedDisk Owner, Blocks Read) state, long at, BlockSum entry) =>
        entry.IsDamaged || (entry != state.Read.SumAt(at) && state.Owner.IsCovered(at));

    private bool IsCovered(long offsetBytes) => !isOff && !uncovered.IsSet(offsetBytes);

    /// <summary>A longer read does not show which block is bad. Its caller repeats it block by block.</summary>
    private BlockStatus NoteRead(BlockRange range, BlockStatus status)
    {
        _ = status == BlockStatus.IoError && range.Length == BlockBytes ? unreadable.Set(range)
            : status == BlockStatus.Ok && unreadable.CountSet > 0 ? unreadable.Clear(range)
            : 0;
        return status;
    }

    /// <summary>Whole blocks, with their place on the disk.</summary>
    private readonly record struct Blocks(long Offset, Memory<byte> Bytes)
    {
        public BlockRange Range => new(Offset, Bytes.Length);

        public Span<byte> At(long offsetBytes) => Bytes.Span.Slice((int)(offsetBytes - Offset), BlockBytes);

        public BlockSum SumAt(long offsetBytes) => BlockSum.Of(At(offsetBytes));
    }

    /// <summary>Not from the <see cref="BufferPool"/>, because the caller may hold its last buffer.</summary>
    private readonly struct Scratch(BlockRange range) : IDisposable
    {
        private readonly byte[] buffer = System.Buffers.ArrayPool<byte>.Shared.Rent((int)range.Length);

        public Blocks Blocks => new(range.Offset, buffer.AsMemory(0, (int)range.Length));

        public void Dispose() => System.Buffers.ArrayPool<byte>.Shared.Return(buffer);
    }
}

/// <param name="Uid">The volume's, for the log.</param>
public sealed record CheckedDiskOptions(IChecksumFile File, IChecksumState State, TimeProvider Time, ILogger Log, string Uid);
