using System.Diagnostics;
using Colo.Blocks;

namespace Colo.Linux;

/// <summary>A regular file or block device as a disk. Owns the descriptor, the advisory lock and the workers.</summary>
/// <remarks>
/// <para>Buffered writes and cached reads complete on the caller's thread and do not allocate. All other requests run on a worker (the
/// slow path). So do <see cref="LargeWrites"/>, and a write from a thread that must not wait. With O_DIRECT, every request does.</para>
/// <para>After a failed flush, every flush and FUA write fails until the file is reopened. That includes a failed flush of the
/// <see cref="DiskCache"/> by another file, if this one has recent changes. Disposing does not flush.</para>
/// </remarks>
public sealed class RawFile : ILocalDisk
{
    private readonly FileFacts facts;
    private readonly FileDescriptor descriptor;
    private readonly FileDescriptor witness;
    private readonly IoWorkers workers;
    private readonly DiskCache cache;
    private readonly Durability durability;
    private readonly FileSpace space;
    private readonly DirectTransfer direct;
    private readonly LargeWrites? large;
    private readonly ScatteredWrites? scattered;
    private readonly RangeLock directWrites = new();
    private readonly Lock poolGate = new();
    private IoRequest? pool;
    private long lengthBytes;
    private volatile bool closed;

    internal RawFile(FileDescriptor descriptor, FileDescriptor witness, FileFacts facts, RawFileOptions options)
    {
        this.descriptor = descriptor;
        this.witness = witness;
        this.facts = facts;
        lengthBytes = facts.LengthBytes;
        workers = new IoWorkers("disk " + System.IO.Path.GetFileName(facts.Path), options.MaxWorkers);
        large = options.DirectLargeWrites ? LargeWrites.TryOpen(descriptor, facts) : null;
        scattered = large is null ? null : ScatteredWrites.For(descriptor, facts);
        cache = DiskCache.Of(descriptor);
        durability = new Durability(descriptor, witness, cache, SyncData, options.FlushNote);
        cache.FlushFailed += durability.OnCacheFailed;
        space = new FileSpace(descriptor, facts);
        direct = new DirectTransfer(descriptor, facts.LogicalBlockBytes, facts.MemoryAlignmentBytes);
        Capabilities = new DeviceCapabilities(
            IsReadOnly: facts.IsReadOnly,
            CanDiscard: facts.CanPunchHoles,
            CanZeroFast: facts.CanPunchHoles,
            PreferredBlockBytes: facts.PreferredBlockBytes);
    }

    public string Path => facts.Path;

    public long LengthBytes => Volatile.Read(ref lengthBytes);

    public DeviceCapabilities Capabilities { get; }

    /// <summary>Lets tests check that a request stayed on the fast path.</summary>
    internal long SlowPathRequests => workers.Submitted;

    public BlockStatus FlushFailure => durability.Failure;

    /// <summary>The file has not seen any later failure of its <see cref="DiskCache"/>.</summary>
    public long FailedCacheFlushesAtClose { get; private set; }

    public static RawFile Open(string path, RawFileOptions? options = null) =>
        RawFileOpener.Open(path, options ?? RawFileOptions.Default);

    /// <exception cref="FileOpenException">The file exists or does not fit. No partial file remains.</exception>
    public static RawFile Create(string path, long lengthBytes, bool preallocate = false, RawFileOptions? options = null) =>
        RawFileOpener.Create(path, lengthBytes, preallocate, options ?? RawFileOptions.Default);

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown : this.CheckRead(offsetBytes, destination.Length);
        if (refusal != BlockStatus.Ok || destination.IsEmpty)
        {
            return new(refusal);
        }

        if (facts.ReadPath > ReadPath.InMemory)
        {
            return ReadSlow(offsetBytes, destination);
        }

        if (!descriptor.TryEnter())
        {
            return new(BlockStatus.Shutdown);
        }

        int cached;
        try
        {
            if (facts.ReadPath == ReadPath.InMemory)
            {
                return new(NoteIfTruncated(descriptor.Read(offsetBytes, destination.Span)));
            }

            cached = descriptor.ReadCached(offsetBytes, destination.Span);
        }
        finally
        {
            descriptor.Exit();
        }

        // If the cached read failed, the slow read hits the same error and reports it.
        cached = Math.Max(0, cached);
        return cached == destination.Length ? new(BlockStatus.Ok) : ReadSlow(offsetBytes + cached, destination[cached..]);
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown : this.CheckWrite(offsetBytes, source.Length);
        if (refusal != BlockStatus.Ok || source.IsEmpty)
        {
            return new(refusal);
        }

        if (large is not null && (flags & RequestFlags.ForceUnitAccess) == 0 && LargeWrites.Accepts(offsetBytes, source.Length))
        {
            IoRequest request = Rent(IoKind.LargeWrite, new BlockRange(offsetBytes, source.Length));
            request.SetSource(source);
            ValueTask<BlockStatus> task = request.Task;
            large.Submit(request);
            return task;
        }

        if (facts.ReadPath == ReadPath.Direct || (flags & RequestFlags.ForceUnitAccess) != 0
            || (facts.ReadPath != ReadPath.InMemory && CallerThread.MustNotWait))
        {
            return WriteSlow(offsetBytes, source, flags);
        }

        return new(WriteToCache(offsetBytes, source.Span));
    }

    /// <summary>Writes to the page cache on this thread, for a caller that holds a lock. Not supported with O_DIRECT.</summary>
    public BlockStatus WriteBlocking(long offsetBytes, ReadOnlySpan<byte> source)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown
            : facts.ReadPath == ReadPath.Direct ? BlockStatus.NotSupported
            : this.CheckWrite(offsetBytes, source.Length);
        return refusal != BlockStatus.Ok ? refusal : WriteToCache(offsetBytes, source);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown : this.CheckWrite(range.Offset, range.Length);
        return refusal != BlockStatus.Ok || range.IsEmpty ? new(refusal) : SubmitChange(Rent(IoKind.WriteZeroes, range, flags));
    }

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown : this.CheckDiscard(range.Offset, range.Length);
        return refusal != BlockStatus.Ok || range.IsEmpty ? new(refusal) : SubmitChange(Rent(IoKind.Discard, range, flags));
    }

    public ValueTask<BlockStatus> FlushAsync()
    {
        if (closed || facts.IsReadOnly)
        {
            return new(closed ? BlockStatus.Shutdown : BlockStatus.Ok);
        }

        IoRequest request = Rent(IoKind.Flush, default);
        ValueTask<BlockStatus> task = request.Task;
        if (durability.Join(request))
        {
            workers.Submit(Rent(IoKind.FlushGroup, default));
        }

        return task;
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        BlockStatus refusal = closed ? BlockStatus.Shutdown : this.CheckRead(range.Offset, range.Length);
        if (refusal != BlockStatus.Ok || range.IsEmpty)
        {
            return new(refusal);
        }

        IoRequest request = Rent(IoKind.Extents, range);
        request.Extents = extents;
        request.MaxExtents = maxExtents;
        return Submit(request);
    }

    /// <summary>Finds the first extent on this thread, for a caller that holds a lock. A closed file reports data.</summary>
    public BlockExtent FirstExtentBlocking(BlockRange range)
    {
        if (range.IsEmpty || !descriptor.TryEnter())
        {
            return new(range, ExtentKind.Data);
        }

        try
        {
            List<BlockExtent> extents = [];
            return space.Map(range, extents, maxExtents: 1) == BlockStatus.Ok ? extents[0] : new(range, ExtentKind.Data);
        }
        finally
        {
            descriptor.Exit();
        }
    }

    /// <summary>Does nothing after a failed flush, because the cache may then have data that the medium lacks.</summary>
    public ValueTask<BlockStatus> DropCacheAsync(BlockRange range) => closed ? new(BlockStatus.Shutdown)
        : range.IsEmpty || facts.ReadPath == ReadPath.InMemory || FlushFailure != BlockStatus.Ok ? new(BlockStatus.Ok)
        : Submit(Rent(IoKind.DropCache, range));

    /// <summary>Durable after the next flush. Do not call it while the disk is served.</summary>
    public BlockStatus SetLength(long newLengthBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(newLengthBytes);
        if (facts.IsReadOnly || facts.IsBlockDevice)
        {
            return facts.IsReadOnly ? BlockStatus.NotPermitted : BlockStatus.NotSupported;
        }

        if (facts.ReadPath == ReadPath.Direct && newLengthBytes % facts.LogicalBlockBytes != 0)
        {
            return BlockStatus.InvalidArgument;
        }

        if (!descriptor.TryEnter())
        {
            return BlockStatus.Shutdown;
        }

        try
        {
            BlockStatus status = descriptor.SetLength(newLengthBytes);
            space.ForgetData(BlockRange.FromTo(newLengthBytes, long.MaxValue));
            durability.NoteChange();
            if (status == BlockStatus.Ok)
            {
                Volatile.Write(ref lengthBytes, newLengthBytes);
            }

            return status;
        }
        finally
        {
            descriptor.Exit();
        }
    }

    public async ValueTask DisposeAsync()
    {
        closed = true;
        await Task.WhenAll(workers.StopAsync(), large?.DisposeAsync().AsTask() ?? Task.CompletedTask);
        FailedCacheFlushesAtClose = cache.FailedFlushes;
        cache.FlushFailed -= durability.OnCacheFailed;
        if (FlushFailure != BlockStatus.Ok)
        {
            // These pages look clean and are not on the disk. If they stayed in the cache, ext4 would lose even what is written over them
            // later (seen with Linux 6.18: the blocks are written, but their extent stays marked as unwritten).
            descriptor.DropCache();
        }

        witness.Dispose();
        descriptor.Dispose();
    }

    internal FileDescriptor Descriptor => descriptor;

    /// <summary>Runs on a worker.</summary>
    internal void Run(IoRequest request, BounceBuffer bounce)
    {
        if (request.Kind == IoKind.FlushGroup)
        {
            Recycle(request);
            durability.RunGroups();
            return;
        }

        if (request.Kind == IoKind.LargeWrite)
        {
            WriteLarge(request, bounce);
            return;
        }

        request.Complete(request.Kind switch
        {
            IoKind.Write or IoKind.WriteZeroes when HidesTruncation(request.Range.End) => BlockStatus.IoError,
            IoKind.Extents when FailIfTruncated() => BlockStatus.IoError,
            IoKind.Read => NoteIfTruncated(Read(request, bounce)),
            IoKind.Write => Write(request, bounce),
            IoKind.WriteZeroes => Synced(request, Zero(request, bounce)),
            IoKind.Discard => Synced(request, space.Discard(request.Range)),
            IoKind.Extents => space.Map(request.Range, request.Extents!, request.MaxExtents),
            IoKind.DropCache => DropCache(request.Range),
            _ => throw new UnreachableException(),
        });
    }

    /// <summary>The workers have stopped before this request began.</summary>
    internal void Abandon(IoRequest request)
    {
        if (request.Kind == IoKind.FlushGroup)
        {
            Recycle(request);
            durability.Abandon();
            return;
        }

        if (request.Kind == IoKind.LargeWrite)
        {
            large!.Complete(request, BlockStatus.Shutdown);
            return;
        }

        request.Complete(BlockStatus.Shutdown);
    }

    internal void Recycle(IoRequest request)
    {
        lock (poolGate)
        {
            request.Next = pool;
            pool = request;
        }
    }

    private BlockStatus WriteToCache(long offsetBytes, ReadOnlySpan<byte> source)
    {
        if (!descriptor.TryEnter())
        {
            return BlockStatus.Shutdown;
        }

        try
        {
            return HidesTruncation(offsetBytes + source.Length) ? BlockStatus.IoError : WriteBytes(offsetBytes, source, null);
        }
        finally
        {
            descriptor.Exit();
        }
    }

    private ValueTask<BlockStatus> ReadSlow(long offsetBytes, Memory<byte> destination)
    {
        IoRequest request = Rent(IoKind.Read, new BlockRange(offsetBytes, destination.Length));
        request.Memory = destination;
        return Submit(request);
    }

    private ValueTask<BlockStatus> WriteSlow(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags)
    {
        IoRequest request = Rent(IoKind.Write, new BlockRange(offsetBytes, source.Length), flags);
        request.SetSource(source);
        return SubmitChange(request);
    }

    private ValueTask<BlockStatus> Submit(IoRequest request)
    {
        ValueTask<BlockStatus> task = request.Task;
        workers.Submit(request);
        return task;
    }

    /// <summary>With O_DIRECT, serialises changes of one block, because a read-modify-write could undo an adjacent write.</summary>
    private ValueTask<BlockStatus> SubmitChange(IoRequest request)
    {
        if (facts.ReadPath != ReadPath.Direct)
        {
            return Submit(request);
        }

        ValueTask<RangeLock.Held> turn = directWrites.AcquireAsync(request.Range.ExpandTo(facts.LogicalBlockBytes, LengthBytes));
        if (!turn.IsCompletedSuccessfully)
        {
            return SubmitInTurnAsync(request, turn);
        }

        request.Held = turn.Result;
        return Submit(request);
    }

    private async ValueTask<BlockStatus> SubmitInTurnAsync(IoRequest request, ValueTask<RangeLock.Held> turn)
    {
        request.Held = await turn;
        return await Submit(request);
    }

    private IoRequest Rent(IoKind kind, BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        IoRequest? request;
        lock (poolGate)
        {
            request = pool;
            pool = request?.Next;
        }

        request ??= new IoRequest(this);
        request.Next = null;
        request.Kind = kind;
        request.Range = range;
        request.Flags = flags;
        return request;
    }

    private BlockStatus Read(IoRequest request, BounceBuffer bounce) => facts.ReadPath == ReadPath.Direct
        ? direct.Read(request.Range.Offset, request.Memory.Span, bounce)
        : descriptor.Read(request.Range.Offset, request.Memory.Span);

    private BlockStatus Write(IoRequest request, BounceBuffer bounce)
    {
        bool isDurable = (request.Flags & RequestFlags.ForceUnitAccess) != 0;
        bool isDirect = facts.ReadPath == ReadPath.Direct;
        if (isDurable && (!isDirect || direct.IsAligned(request.Range.Offset, request.Memory.Span)))
        {
            // No flush may follow, so this makes the check of SyncData.
            if (FailIfTruncated())
            {
                return BlockStatus.IoError;
            }

            // A write to a part of a page fails if that page is unreadable. Without a sync, that error cannot mean lost writes.
            bool isPartial = !isDirect && (request.Range.Offset | request.Range.End) % Environment.SystemPageSize != 0;
            BlockStatus cached = isPartial && durability.Failure == BlockStatus.Ok
                ? descriptor.Write(request.Range.Offset, request.Memory.Span)
                : BlockStatus.Ok;
            return cached != BlockStatus.Ok ? cached
                : large is not null && !isPartial && request.Range.Length <= BounceBuffer.LengthBytes ? CommitDirectly(request, bounce)
                : durability.WriteThrough(request.Range.Offset, request.Memory.Span);
        }

        return Synced(request, WriteBytes(request.Range.Offset, request.Memory.Span, bounce));
    }

    /// <summary>This saves the writeback of its pages. The bounce buffer is aligned.</summary>
    private BlockStatus CommitDirectly(IoRequest request, BounceBuffer bounce)
    {
        request.Memory.Span.CopyTo(bounce.Span);
        return durability.WriteThrough(request.Range.Offset, bounce.Span[..request.Memory.Length], large!.Descriptor);
    }

    /// <summary>After a failure, the page cache takes the data. So a disk's error has the same effects for writes of any size.</summary>
    private void WriteLarge(IoRequest first, BounceBuffer bounce)
    {
        bool isWritten = durability.Failure == BlockStatus.Ok && TryWriteDirectly(first, bounce);
        for (IoRequest? next = first; next is { } request;)
        {
            (next, request.Next) = (request.Next, null);
            large!.Complete(request, isWritten ? BlockStatus.Ok : WriteToCache(request.Range.Offset, request.Memory.Span));
        }
    }

    private bool TryWriteDirectly(IoRequest first, BounceBuffer bounce)
    {
        for (IoRequest? request = first; request is not null; request = request.Next)
        {
            if (HidesTruncation(request.Range.End))
            {
                return false;
            }
        }

        durability.NoteChange();
        BlockStatus status = large!.Write(first, bounce);
        durability.NoteChange();
        if (status == BlockStatus.IoError)
        {
            // The disk may have been reset, and no flush will report this error.
            durability.Fail();
            cache.NoteFailedFlush();
        }

        return status == BlockStatus.Ok;
    }

    private BlockStatus DropCache(BlockRange range)
    {
        descriptor.DropCache(range.Offset, range.Length);
        return BlockStatus.Ok;
    }

    private BlockStatus Zero(IoRequest request, BounceBuffer bounce)
    {
        BlockStatus status = space.ZeroFast(request.Range, request.Flags);
        if (status != BlockStatus.NotSupported || (request.Flags & RequestFlags.FastOnly) != 0)
        {
            return status;
        }

        long at = request.Range.Offset;
        status = BlockStatus.Ok;
        while (at < request.Range.End && status == BlockStatus.Ok)
        {
            int length = (int)Math.Min(BounceBuffer.LengthBytes, request.Range.End - at);
            status = WriteBytes(at, BounceBuffer.Zeroes[..length], bounce);
            at += length;
        }

        return status;
    }

    /// <param name="bounce">Only O_DIRECT needs it.</param>
    private BlockStatus WriteBytes(long offsetBytes, ReadOnlySpan<byte> source, BounceBuffer? bounce)
    {
        durability.NoteChange();
        scattered?.Allocate(new(offsetBytes, source.Length));
        BlockStatus status =
            facts.ReadPath == ReadPath.Direct ? direct.Write(offsetBytes, source, bounce!) : descriptor.Write(offsetBytes, source);
        durability.NoteChange();
        return status;
    }

    /// <summary>A deleted or truncated file has lost data, although Linux syncs it without an error.</summary>
    private BlockStatus SyncData()
    {
        large?.WaitForBacklog();
        return FailIfTruncated() ? BlockStatus.IoError : descriptor.SyncData();
    }

    private bool FailIfTruncated()
    {
        bool isDamaged = descriptor.IsDeletedOrShorterThan(facts.IsBlockDevice ? 0 : LengthBytes);
        if (isDamaged)
        {
            durability.Fail();
        }

        return isDamaged;
    }

    /// <summary>A write of the last byte would restore the length. The lost part would then read as zeroes, without an error.</summary>
    private bool HidesTruncation(long endBytes) => endBytes == LengthBytes && FailIfTruncated();

    private BlockStatus NoteIfTruncated(BlockStatus read) => read != BlockStatus.Ok && FailIfTruncated() ? BlockStatus.IoError : read;

    private BlockStatus Synced(IoRequest request, BlockStatus status)
    {
        durability.NoteChange();
        return status == BlockStatus.Ok && (request.Flags & RequestFlags.ForceUnitAccess) != 0 ? durability.Sync() : status;
    }
}

public sealed record RawFileOptions
{
    public bool ReadOnly { get; init; }

    /// <summary>Bypasses the page cache with O_DIRECT. Every request then runs on a worker.</summary>
    public bool DirectIo { get; init; }

    /// <summary>Bypasses the page cache only for aligned writes that are large or have FUA, if the file system allows that.</summary>
    public bool DirectLargeWrites { get; init; }

    /// <summary>Holds an advisory lock while the file is open. Disable it only if the caller already holds the lock.</summary>
    public bool Lock { get; init; } = true;

    /// <summary>Maximum number of I/O threads, 1 to 64.</summary>
    public int MaxWorkers { get; init; } = 8;

    /// <summary>Lets the next process detect that this one died during a flush, or that a flush failed.</summary>
    public FlushNote? FlushNote { get; init; }

    public static RawFileOptions Default { get; } = new();
}

internal enum ReadPath
{
    /// <summary>preadv2 with RWF_NOWAIT, then a worker.</summary>
    TryCached,

    /// <summary>On tmpfs, pread blocks only for swapped-out pages.</summary>
    InMemory,

    /// <summary>The file system does not support RWF_NOWAIT: every read goes to a worker.</summary>
    Worker,

    /// <summary>O_DIRECT: everything goes to a worker.</summary>
    Direct,
}

internal sealed record FileFacts(
    string Path,
    bool IsBlockDevice,
    bool IsReadOnly,
    ReadPath ReadPath,
    long LengthBytes,
    int LogicalBlockBytes,
    int MemoryAlignmentBytes,
    int PreferredBlockBytes,
    bool CanPunchHoles);
