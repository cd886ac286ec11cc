using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// A replica's disk with its snapshots. The disk stays complete and current. Each snapshot is a layer with the old content of the grains
/// that changed before the next one. Every write passes through here, so no failover or resync can change a snapshot. See README.md.
/// </summary>
public sealed partial class LayeredDisk : ILocalDisk, IFetchOwner
{
    private readonly ILocalDisk disk;
    private readonly ILayerFiles files;
    private readonly ILayerRoom? room;
    private readonly ILayerList list;
    private readonly TimeProvider time;
    private readonly DeferredWrites deferred;
    private readonly UnfinishedFetch unfinished;
    private readonly SnapshotFetcher fetcher;
    private readonly CancellationTokenSource closing = new();

    /// <summary>Held while grains are saved or a snapshot is read. So a reader never sees a grain that is being overwritten.</summary>
    private readonly RangeLock grains = new();

    /// <summary>Every use of a layer's file is inside this gate. It is drained before a layer stops getting writes, or is closed.</summary>
    private readonly RequestGate users = new();

    /// <summary>Oldest first. The array never changes.</summary>
    private volatile Layer[] chain;

    /// <summary>Gets the old content of each write. The layers above it are empty or are being removed.</summary>
    private volatile Layer? target;
    private volatile BlockStatus layerFailure;

    /// <summary>Approximate. A merge pauses while it rises.</summary>
    private long writeCount;

    private LayeredDisk(ILocalDisk disk, ILayerFiles files, ILayerList list, TimeProvider time)
    {
        (this.disk, this.files, this.list, this.time, room) = (disk, files, list, time, files.Room);
        Bugs = Checksums?.Bugs ?? new();
        Bugs.OnBug(bug => _ = closing.CancelAsync());
        deferred = new(disk, files.OpenLog(), FlushLayersAsync, Bugs);
        unfinished = new(this, files);
        fetcher = new(this, unfinished, room, time, closing.Token);
        chain = [.. list.Layers.Select(each =>
            new Layer(each.ToIdentity(), each.IsComplete ? SnapshotStage.Complete : SnapshotStage.Removing))];
    }

    public long LengthBytes => disk.LengthBytes;

    public DeviceCapabilities Capabilities => disk.Capabilities;

    public BlockStatus FlushFailure => disk.FlushFailure is not BlockStatus.Ok and var failure ? failure : layerFailure;

    /// <summary>A write may have to copy as many bytes as it changes.</summary>
    public bool SavesOldContent => target is not null;

    /// <summary>The layer that gets the old content of each write. Does no I/O.</summary>
    public (long UsedBytes, bool IsTemporary) GrowingLayer =>
        target is { File: { } file } layer ? (file.UsedBytes, layer.Snapshot.IsTemporary) : default;

    public CheckedDisk? Checksums => disk as CheckedDisk;

    /// <summary>The open of a role loads them.</summary>
    public SavedBlocks SavedBlocks => LazyInitializer.EnsureInitialized(ref field, () => new(files.SavedBlocks));

    public bool LacksRoom => room is { IsExhausted: true };

    /// <summary>After a bug, the layers stay as they are, and no write that needs them reaches the disk.</summary>
    internal BugLatch Bugs { get; }

    internal PoolActivity Pool { get; private init; } = new();

    private Action<string>? Lost { get; init; }

    private bool IsReadOnly => disk.Capabilities.IsReadOnly;

    /// <summary>Owns the disk, also if it throws. With a read-only disk, no file changes.</summary>
    /// <exception cref="IOException">The newest layer cannot be read now.</exception>
    /// <param name="lost">Gets the ID of a layer whose file is missing or damaged. That snapshot and the older ones are gone.</param>
    public static async Task<LayeredDisk> OpenAsync(
        ILocalDisk disk, ILayerFiles files, ILayerList list, TimeProvider time, Action<string>? lost = null, PoolActivity? pool = null)
    {
        LayeredDisk opened = new(disk, files, list, time) { Lost = lost, Pool = pool ?? new() };
        try
        {
            await opened.BeginAsync();
            return opened;
        }
        catch
        {
            await opened.DisposeAsync();
            throw;
        }
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => deferred.ReadAsync(offsetBytes, destination);

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        writeCount++;
        return this.CheckWrite(offsetBytes, source.Length) != BlockStatus.Ok || MayOverwrite(new(offsetBytes, source.Length))
            ? disk.WriteAsync(offsetBytes, source, flags)
            : WriteSlowAsync(new(new(offsetBytes, source.Length), source, (flags & RequestFlags.MarksDamage) != 0), flags);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        this.CheckWrite(range.Offset, range.Length) != BlockStatus.Ok || MayOverwrite(range)
            ? disk.WriteZeroesAsync(range, flags)
            : ZeroSlowAsync(range, flags);

    /// <summary>Frees nothing that a snapshot needs.</summary>
    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        this.CheckDiscard(range.Offset, range.Length) != BlockStatus.Ok || MayOverwrite(range)
            ? disk.DiscardAsync(range, flags)
            : new(BlockStatus.Ok);

    public ValueTask<BlockStatus> FlushAsync()
    {
        ValueTask<BlockStatus> drain = layerFailure == BlockStatus.Ok ? deferred.DrainAsync() : new(layerFailure);
        return !drain.IsCompletedSuccessfully ? FlushAfterAsync(drain)
            : drain.Result is not BlockStatus.Ok and var failure ? FlushAfterAsync(new(failure))
            : disk.FlushAsync();
    }

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        deferred.GetExtentsAsync(range, extents, maxExtents);

    public ValueTask<BlockStatus> DropCacheAsync(BlockRange range) => disk.DropCacheAsync(range);

    /// <summary>Does not flush. The next open finds the deferred writes.</summary>
    public async ValueTask DisposeAsync()
    {
        await closing.CancelAsync();
        await Task.WhenAll(maintaining, fetcher.Ended, deferred.Applying);
        using Scope locked = await changing.LockAsync();
        foreach (Layer layer in chain)
        {
            await (layer.File?.DisposeAsync() ?? ValueTask.CompletedTask);
        }

        await disk.DisposeAsync();
        deferred.Dispose();
    }

    private async Task BeginAsync()
    {
        if (chain is [.., var newest])
        {
            newest.File = await LayerFile.OpenAsync(files, newest.Snapshot, IsReadOnly);
            if (newest.File is null)
            {
                await (IsReadOnly ? Task.CompletedTask : list.StoreAsync([]));
                chain = [];
                Lost?.Invoke(newest.Id);
            }
        }

        if (IsReadOnly)
        {
            return;
        }

        target = chain.LastOrDefault();
        await files.DeleteAllExceptAsync([.. chain.Select(layer => layer.Id), .. await unfinished.LoadAsync()]);

        // The pool may have lost its cache, and with it the old content that was saved for these writes. They are acknowledged, so
        // a lack of room must not reject them.
        IReadOnlyList<DeferredWrites.Write> logged = deferred.ReadLog();
        foreach (DeferredWrites.Write write in logged)
        {
            (await SaveOldContentAsync(new(write.Range, write.Data), limit: null)).Require("saving the old content of a logged write");
        }

        deferred.Adopt(logged);
        Maintain();
    }

    internal bool MayOverwrite(BlockRange range) => (target is not { } layer || layer.HasDurably(range)) && !deferred.Overlaps(range);

    /// <summary>Null unless the layer has all grains of the range. It lacks those that a write leaves as they are.</summary>
    private Layer? SaverOf(BlockRange range) => target is { } layer && Lacking(layer.File!, layer.Within(range)).IsEmpty ? layer : null;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> WriteSlowAsync(Change change, RequestFlags flags)
    {
        await (change.MarksDamage ? default : RestoreAsync(change));
        BlockStatus status = await SaveOldContentAsync(change, room);
        bool mayDefer = (flags & (RequestFlags.ForceUnitAccess | RequestFlags.MarksDamage)) == 0
            && change.Range.Length <= DeferredWrites.MaxWriteBytes;
        if (status != BlockStatus.Ok
            || (mayDefer && await deferred.TryAddAsync(change.Range.Offset, change.Data, SaverOf(change.Range))))
        {
            return status;
        }

        status = await PrepareOverwriteAsync(change.Range);
        return status == BlockStatus.Ok ? await disk.WriteAsync(change.Range.Offset, change.Data, flags) : status;
    }

    /// <summary>Holes do not change, so fstrim and mkfs save nothing for them.</summary>
    private async ValueTask<BlockStatus> ZeroSlowAsync(BlockRange range, RequestFlags flags)
    {
        await RestoreAsync(new(range, default));
        try
        {
            await foreach (BlockRange data in this.DataRangesAsync(range))
            {
                if (await SaveOldContentAsync(new(data, default), room) is not BlockStatus.Ok and var failure)
                {
                    return failure;
                }
            }
        }
        catch (BlockIoException e)
        {
            return e.Status;
        }

        BlockStatus status = await PrepareOverwriteAsync(range);
        return status == BlockStatus.Ok ? await disk.WriteZeroesAsync(range, flags) : status;
    }

    /// <summary>A repair also heals the snapshots that share the block. Otherwise the layer would save it as unreadable.</summary>
    private ValueTask<bool> RestoreAsync(Change change) => Checksums?.RestoreAsync(change.Range, change.Data) ?? default;

    private async ValueTask<BlockStatus> PrepareOverwriteAsync(BlockRange range)
    {
        Layer? saver = SaverOf(range);
        BlockStatus status = await FlushLayersAsync();
        status = status == BlockStatus.Ok ? deferred.CheckOverwrite(range, saver) : status;
        return status == BlockStatus.Ok && deferred.Overlaps(range) ? await deferred.DrainAsync() : status;
    }

    /// <summary>Flushes the disk also if the deferred writes fail, so that the other writes become durable.</summary>
    private async ValueTask<BlockStatus> FlushAfterAsync(ValueTask<BlockStatus> drain)
    {
        BlockStatus drained = await drain, flushed = await disk.FlushAsync();
        return flushed != BlockStatus.Ok ? flushed : drained;
    }

    private async ValueTask<BlockStatus> FlushLayersAsync()
    {
        using Scope inside = await users.EnterScopeAsync();
        foreach (Layer layer in chain)
        {
            if (layer.File is { UnflushedGrains: > 0 } file && await FlushAsync(file) is not BlockStatus.Ok and var failure)
            {
                return failure;
            }
        }

        return Bugs.IsSet ? BlockStatus.Shutdown : layerFailure;
    }

    /// <summary>Linux reports a lost page only once. So a failure counts as a failed flush of the disk, which must be reopened.</summary>
    private async ValueTask<BlockStatus> FlushAsync(LayerFile file)
    {
        BlockStatus status = await file.FlushAsync();
        layerFailure = file.FlushFailure is not BlockStatus.Ok and var failure ? failure : layerFailure;
        return status;
    }

    /// <param name="Data">Empty for zeroes.</param>
    private readonly record struct Change(BlockRange Range, ReadOnlyMemory<byte> Data, bool MarksDamage = false)
    {
        /// <summary>False if it leaves these bytes as they are. A full resync would otherwise double the space.</summary>
        public bool Alters(long offsetBytes, ReadOnlySpan<byte> present)
        {
            long from = Math.Max(Range.Offset, offsetBytes), to = Math.Min(Range.End, offsetBytes + present.Length);
            ReadOnlySpan<byte> covered = present.Slice((int)(from - offsetBytes), (int)(to - from));
            return MarksDamage || (Data.IsEmpty
                ? !covered.IsAllZero()
                : !covered.SequenceEqual(Data.Span.Slice((int)(from - Range.Offset), covered.Length)));
        }
    }
}
