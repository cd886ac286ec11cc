using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

// The snapshots as their readers see them.
public sealed partial class LayeredDisk
{
    private const int MaxReportedRanges = 16;

    private Task rechecking = Task.CompletedTask;
    private long? recheckedAt;

    /// <summary>Does no I/O. A report has no export yet.</summary>
    public IReadOnlyList<SnapshotReport> List()
    {
        Layer[] layers = chain;
        SnapshotReport[] reports = new SnapshotReport[layers.Length];
        long[] damaged = [];
        for (int i = layers.Length - 1; i >= 0; i--)
        {
            damaged = DamageOf(layers[i], damaged);
            reports[i] = ReportOf(layers[i], damaged);
        }

        IEnumerable<Layer> unlisted = new[] { fetcher.Current, unfinished.Layer }.OfType<Layer>()
            .ExceptBy(layers.Select(layer => layer.Id), layer => layer.Id, StringComparer.Ordinal);
        return [.. reports, .. unlisted.Select(layer => ReportOf(layer, damaged: []))];
    }

    /// <summary>Reads the damaged grains again, because a repair of the disk heals them too. Frequent calls share a pass.</summary>
    public Task RecheckDamage()
    {
        lock (guard)
        {
            if (rechecking.IsCompleted && (recheckedAt is not { } last || time.GetElapsedTime(last) >= Layer.RetryPause)
                && Array.Exists(chain, layer => BorrowedDamageOf(layer).Length > 0))
            {
                (rechecking, recheckedAt) = (Task.Run(RecheckAsync, CancellationToken.None), time.GetTimestamp());
            }

            return rechecking;
        }
    }

    /// <summary>Returns the snapshot as a read-only disk. Its reads fail once the snapshot is removed, or this disk is closed.</summary>
    /// <exception cref="VolumeFaultException">This copy lacks the snapshot.</exception>
    public async Task<IBlockDevice> OpenSnapshotAsync(string id) => new SnapshotDevice(this, await RequireCompleteAsync(id));

    /// <summary>Returns the grains of a snapshot in which it may differ from another one.</summary>
    /// <param name="otherId">Null for the disk as it is now. The result then covers the whole disk, and nothing may be writing.</param>
    /// <exception cref="VolumeFaultException">This copy lacks one of the snapshots.</exception>
    public async Task<DirtyBitmap> ChangesAsync(string id, string? otherId)
    {
        Layer layer = await RequireCompleteAsync(id);
        Layer? other = otherId is null ? null : await RequireCompleteAsync(otherId);
        (other is null ? await FlushLayersAsync() : BlockStatus.Ok).Require("a flush of the layers");
        Layer[] layers = chain;
        (int one, int two) = (Array.IndexOf(layers, layer), other is null ? layers.Length : Array.IndexOf(layers, other));
        if (one < 0 || two < 0)
        {
            throw Missing(one < 0 ? id : otherId!);
        }

        DirtyBitmap changes = new(other is null ? LengthBytes : layer.LengthBytes, GrainBytes);
        foreach (Layer between in layers[Math.Min(one, two)..Math.Max(one, two)])
        {
            // A layer knows nothing about the space that the disk gained later.
            BlockRange gained = BlockRange.FromTo(between.LengthBytes, long.MaxValue);
            foreach (BlockRange range in between.File!.Durable.SetRanges().Append(gained).Where(set => set.Offset < changes.LengthBytes))
            {
                changes.Set(BlockRange.FromTo(range.Offset, Math.Min(range.End, changes.LengthBytes)));
            }
        }

        return changes;
    }

    /// <summary>Returns a device with the <see cref="SnapshotCheckLayout"/>, or null if this copy lacks the snapshot.</summary>
    /// <param name="isAllowed">Requests fail when it returns false.</param>
    internal async Task<IBlockDevice?> OpenCheckAsync(string id, Func<bool> isAllowed)
    {
        Layer? layer = Find(id);
        await (layer is null ? Task.CompletedTask : OpenLayersAsync(layer));
        using Scope inside = await users.EnterScopeAsync();
        if (layer is not { Stage: SnapshotStage.Complete, File: { } file })
        {
            return null;
        }

        // The cache would hide damage on the medium. Each grain has a checksum, so that damage cannot spread to the other copy.
        await file.DropCacheAsync();
        DirtyBitmap held = layer.BitmapOf(file.Damaged);
        held.UnionWith(file.Durable);
        return new SnapshotCheckDevice(new SnapshotDevice(this, layer), held, isAllowed);
    }

    async Task<IOpenSnapshot> IFetchOwner.OpenAsync(string id) => new SnapshotDevice(this, await RequireCompleteAsync(id));

    Task IFetchOwner.RecheckAsync() => RecheckAsync();

    private static SnapshotReport ReportOf(Layer layer, long[] damaged) => new()
    {
        Snapshot = layer.Snapshot,
        Stage = layer.Stage,
        UsedBytes = layer.File?.UsedBytes ?? 0,
        Damaged = damaged.Length > 0,
        DamagedRanges =
        {
            BlockRange.Join(damaged.Select(grain => layer.Within(new(grain * GrainBytes, GrainBytes)))).Take(MaxReportedRanges)
                .Select(range => new DiskRange { OffsetBytes = range.Offset, LengthBytes = range.Length }),
        },
        LackingNodes =
        {
            layer.Unrepaired is { } left && damaged.Length > 0 && left.Grains.IsSupersetOf(damaged) ? left.Nodes : [],
        },
        Failure = layer.Failure,
    };

    private async Task RecheckAsync()
    {
        foreach (Layer layer in chain.Where(each => BorrowedDamageOf(each).Length > 0))
        {
            DirtyBitmap damaged = layer.BitmapOf(BorrowedDamageOf(layer));
            for (long at = 0; !closing.IsCancellationRequested && damaged.TryFindSet(at, out BlockRange range, RunBytes); at = range.End)
            {
                using GrainRun run = new(range);
                await ReadSnapshotAsync(layer, run);
            }
        }
    }

    /// <summary>The damaged grains that the snapshot reads from the disk or from a newer layer.</summary>
    private static long[] BorrowedDamageOf(Layer layer) =>
        layer is { Stage: SnapshotStage.Complete, File: { } file } ? Array.FindAll(file.Damaged, grain => !file.Has(grain)) : [];

    /// <summary>A snapshot inherits the bad grains of the next newer one, unless it has its own content for them.</summary>
    private static long[] DamageOf(Layer layer, long[] ofNewer) => layer.File is not { } file ? ofNewer
        : [.. ofNewer.Where(grain => grain * GrainBytes < layer.LengthBytes && !file.Has(grain)).Union(file.Damaged)];

    private async Task<Layer> RequireCompleteAsync(string id)
    {
        Layer layer = Find(id) ?? throw Missing(id);
        await OpenLayersAsync(layer);
        return layer.Stage == SnapshotStage.Complete ? layer : throw Missing(id);
    }

    private static VolumeFaultException Missing(string id) => new(VolumeFaultKind.NotFound, $"this copy has no snapshot {id}");

    /// <summary>Fails with Shutdown if the snapshot was given up, because its layer may then miss writes.</summary>
    /// <param name="wanted">If it is given, a grain counts as readable if its part within this range is.</param>
    private async ValueTask<BlockStatus> ReadSnapshotAsync(Layer layer, GrainRun run, BlockRange? wanted = null)
    {
        using Scope inside = await users.EnterScopeAsync();
        using RangeLock.Held held = await grains.AcquireAsync(run.Range);
        BlockStatus status = layer.Stage == SnapshotStage.Complete ? await ReadRunAsync(layer, run) : BlockStatus.Shutdown;
        ulong damaged = run.Unreadable;
        await (damaged != 0 && wanted is { } part ? ReadPartsAsync(layer, run, part) : Task.CompletedTask);

        // The next instance may have overwritten the disk during a slow read.
        status = closing.IsCancellationRequested ? BlockStatus.Shutdown : status;
        for (int i = 0; i < run.Count && status == BlockStatus.Ok; i++)
        {
            layer.File!.NoteRead(run.FirstGrain + i, isReadable: (damaged >> i & 1) == 0);
        }

        return status;
    }

    /// <summary>The disk is damaged block by block. So two copies that are damaged in the same grain may still have all of it.</summary>
    private async Task ReadPartsAsync(Layer layer, GrainRun run, BlockRange wanted)
    {
        Layer[] layers = chain;
        for (int i = 0; i < run.Count; i++)
        {
            Memory<byte> grain = run.Exact(i, i + 1);
            long start = run.OffsetOf(i), from = Math.Max(start, wanted.Offset), to = Math.Min(start + grain.Length, wanted.End);
            if (!run.IsReadable(i) && to - from < grain.Length && HolderOf(layers, Array.IndexOf(layers, layer), run.FirstGrain + i) is null
                && await deferred.ReadAsync(from, grain[(int)(from - start)..(int)(to - start)]) == BlockStatus.Ok)
            {
                run.Unreadable &= ~(1UL << i);
            }
        }
    }

    private sealed class SnapshotDevice(LayeredDisk owner, Layer layer) : ComputedDevice, IOpenSnapshot
    {
        private readonly ResyncThrottle throttle = new(() => owner.Pool.Requests, new(bytesPerSecond: 0), owner.time);

        public override long LengthBytes => layer.LengthBytes;

        public Layer Layer => layer;

        public long[] Damage => Enumerable.Reverse(owner.chain.SkipWhile(each => each != layer))
            .Aggregate(Array.Empty<long>(), (newer, each) => DamageOf(each, newer));

        public ValueTask<BlockStatus> ReadAsync(GrainRun run) => owner.ReadSnapshotAsync(layer, run);

        public async ValueTask<BlockStatus> ReplaceAsync(GrainRun run)
        {
            using Scope inside = await owner.users.EnterScopeAsync();
            using RangeLock.Held held = await owner.grains.AcquireAsync(run.Range);
            BlockStatus status = layer.Stage == SnapshotStage.Complete && !owner.closing.IsCancellationRequested
                ? await run.SaveInAsync(layer.File!, ~run.Unreadable, owner.room, replaces: true)
                : BlockStatus.Shutdown;
            return status == BlockStatus.Ok ? await owner.FlushAsync(layer.File!) : status;
        }

        /// <summary>A backup or a clone reads this way, so it yields to the guests.</summary>
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            long began = owner.time.GetTimestamp();
            return throttle.YieldAfterAsync(ReadAtOnceAsync(offsetBytes, destination), began, owner.closing.Token);
        }

        private async ValueTask<BlockStatus> ReadAtOnceAsync(long offsetBytes, Memory<byte> destination)
        {
            if (this.CheckRead(offsetBytes, destination.Length) is not BlockStatus.Ok and var refusal)
            {
                return refusal;
            }

            foreach (BlockRange part in RunsOf(new BlockRange(offsetBytes, destination.Length).ExpandTo(GrainBytes, LengthBytes)))
            {
                using GrainRun run = new(part);
                BlockStatus status = await owner.ReadSnapshotAsync(layer, run, new(offsetBytes, destination.Length));
                if (status != BlockStatus.Ok || run.Unreadable != 0)
                {
                    return status == BlockStatus.Ok ? BlockStatus.IoError : status;
                }

                long from = Math.Max(part.Offset, offsetBytes), to = Math.Min(part.End, offsetBytes + destination.Length);
                run.Exact(0, run.Count)[(int)(from - part.Offset)..(int)(to - part.Offset)]
                    .CopyTo(destination[(int)(from - offsetBytes)..]);
            }

            return BlockStatus.Ok;
        }

        /// <summary>The disk is queried first. A grain that became a hole before that is durable in a layer by now.</summary>
        public override async ValueTask<BlockStatus> GetExtentsAsync(
            BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
        {
            List<BlockExtent> ofDisk = [];
            BlockStatus status = this.CheckRead(range.Offset, range.Length);
            status = status == BlockStatus.Ok ? await owner.disk.GetExtentsAsync(range, ofDisk, maxExtents) : status;
            DirtyBitmap[] saved = [.. owner.chain.SkipWhile(each => each != layer).Select(each => each.File!.Durable)];
            foreach (BlockExtent extent in ofDisk.SelectMany(extent => Split(extent, saved)).Take(maxExtents))
            {
                extents.Add(extent);
            }

            return layer.Stage == SnapshotStage.Complete && !owner.closing.IsCancellationRequested ? status : BlockStatus.Shutdown;
        }

        private static IEnumerable<BlockExtent> Split(BlockExtent extent, DirtyBitmap[] saved)
        {
            for (long at = extent.Range.Offset, end; at < extent.Range.End; at = end)
            {
                BlockExtent[] parts = (extent.Kind & ExtentKind.Zero) == 0
                    ? [extent]
                    : [.. saved.Select(bitmap => BitmapDevice.FirstExtent(bitmap, BlockRange.FromTo(at, extent.Range.End)))];
                bool hasData = parts.Any(part => (part.Kind & ExtentKind.Zero) == 0);
                end = hasData ? parts.Where(part => (part.Kind & ExtentKind.Zero) == 0).Max(part => part.Range.End)
                    : parts.Select(part => part.Range.End).DefaultIfEmpty(extent.Range.End).Min();
                yield return new(BlockRange.FromTo(at, end), hasData ? ExtentKind.Data : extent.Kind);
            }
        }
    }
}
