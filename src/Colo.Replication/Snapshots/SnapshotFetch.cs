using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.LayerLayout;

namespace Colo.Replication;

/// <summary>
/// Opens a snapshot of other copies. The device's requests must fail when the token is cancelled. A read may fail with IoError only if no
/// copy can read one of its blocks.
/// </summary>
/// <param name="changesSince">If it is not null, the device lists the differences from that snapshot instead.</param>
public delegate Task<IBlockDevice> SnapshotSource(string? changesSince, CancellationToken token);

/// <summary>One attempt to copy a snapshot from another copy, or to repair it from there.</summary>
internal sealed class SnapshotFetch(IFetchOwner disk, Layer layer, SnapshotSource source, ILayerRoom? room, CancellationToken token)
{
    /// <summary>The layer gets the grains in which the snapshot differs from the next newer one of this copy.</summary>
    public async Task CopyAsync(string? commonId, UnfinishedFetch unfinished)
    {
        IOpenSnapshot newer = await disk.OpenAsync(
            disk.Layers.FirstOrDefault(each => each.Stage == SnapshotStage.Complete && each.Snapshot.IsNewerThan(layer.Snapshot))?.Id
            ?? throw new VolumeFaultException(VolumeFaultKind.Precondition, "this copy has no newer snapshot"));
        await (room?.RequireForFetchAsync() ?? Task.CompletedTask);
        await using IBlockDevice remote = await OpenSourceAsync(changesSince: null);
        DirtyBitmap suspects = await SuspectsAsync(newer, commonId, remote);
        long at = 0;
        try
        {
            at = await unfinished.ResumeAsync(layer, newer.Layer.Id);
            foreach (BlockRange stored in layer.File!.Durable.SetRanges())
            {
                suspects.Clear(stored);
            }

            for (; suspects.TryFindSet(at, out BlockRange run, RunBytes); at = run.End)
            {
                token.ThrowIfCancellationRequested();
                await (room?.RequireForFetchAsync() ?? Task.CompletedTask);
                await CopyDifferencesAsync(layer.File, newer, remote, run);
            }

            (await layer.File.FlushAsync()).Require("a flush of the new layer");
            await disk.InsertAsync(layer, newer.Layer, token);
        }
        catch when (layer.File is not null && !disk.Layers.Contains(layer))
        {
            await unfinished.SuspendAsync(layer, newer.Layer.Id, at);
            throw;
        }
    }

    /// <summary>Fetches the bad grains of a snapshot that this copy has.</summary>
    public async Task RepairAsync(IReadOnlyList<string> nodes)
    {
        IOpenSnapshot own = await disk.OpenAsync(layer.Id);
        await disk.RecheckAsync();
        DirtyBitmap bad = own.Layer.BitmapOf(own.Damage);
        IBlockDevice remote = await OpenSourceAsync(changesSince: null);
        await using RedundantDevice both = new(remote, [_ => Task.FromResult<IBlockDevice?>(own)], token);
        List<long> lost = [];
        for (long at = 0; bad.TryFindSet(at, out BlockRange range, RunBytes); at = range.End)
        {
            token.ThrowIfCancellationRequested();
            using GrainRun run = new(range);
            await ReadRemoteAsync(both, run);
            (await own.ReplaceAsync(run)).Require("the repair of the layer");
            lost.AddRange(Enumerable.Range(0, run.Count).Where(i => !run.IsReadable(i)).Select(i => run.FirstGrain + i));
        }

        own.Layer.Unrepaired = new([.. lost], nodes);
    }

    /// <summary>The grains in which the fetched snapshot may differ from the newer one.</summary>
    private async Task<DirtyBitmap> SuspectsAsync(IOpenSnapshot newer, string? commonId, IBlockDevice remote)
    {
        DirtyBitmap suspects = new(layer.LengthBytes, GrainBytes);
        await using IBlockDevice? remoteChanges = commonId is null ? null : await OpenSourceAsync(commonId);
        IBlockDevice own = commonId is null ? newer : new BitmapDevice(await disk.ChangesAsync(newer.Layer.Id, commonId));
        foreach (IBlockDevice side in (IBlockDevice[])[remoteChanges ?? remote, own])
        {
            await foreach (BlockRange range in side.DataRangesAsync(new(0, layer.LengthBytes)).WithCancellation(token))
            {
                suspects.Set(range);
            }
        }

        suspects.UnionWith(layer.BitmapOf(newer.Damage));
        return suspects;
    }

    private async Task<IBlockDevice> OpenSourceAsync(string? changesSince)
    {
        IBlockDevice device = await source(changesSince, token);
        if (device.LengthBytes == layer.LengthBytes)
        {
            return device;
        }

        await device.DisposeAsync();
        throw new IOException($"the other copy offers {device.LengthBytes} bytes for a snapshot of {layer.LengthBytes}");
    }

    private async Task CopyDifferencesAsync(LayerFile file, IOpenSnapshot newer, IBlockDevice remote, BlockRange range)
    {
        using GrainRun theirs = new(range), ours = new(range);
        await ReadRemoteAsync(remote, theirs);
        (await newer.ReadAsync(ours)).Require($"a read of the snapshot {newer.Layer.Id}");
        ulong different = 0;
        for (int i = 0; i < theirs.Count; i++)
        {
            bool isSame =
                ours.IsReadable(i) && theirs.IsReadable(i) && ours.Exact(i, i + 1).Span.SequenceEqual(theirs.Exact(i, i + 1).Span);
            different |= isSame ? 0 : 1UL << i;
        }

        (await theirs.SaveInAsync(file, different, room)).Require("saving blocks in the new layer");
        (file.UnflushedGrains >= Layer.GrainsPerFlush ? await file.FlushAsync() : BlockStatus.Ok).Require("a flush of the new layer");
    }

    /// <summary>Marks the grains that no copy can read. A layer stores them as unreadable, so that its fetch ends.</summary>
    private static async Task ReadRemoteAsync(IBlockDevice remote, GrainRun run)
    {
        BlockStatus whole = await remote.ReadAsync(run.Range.Offset, run.Exact(0, run.Count));
        for (int i = 0; i < run.Count && whole != BlockStatus.Ok; i++)
        {
            BlockStatus status = whole == BlockStatus.IoError ? await remote.ReadAsync(run.OffsetOf(i), run.Exact(i, i + 1)) : whole;
            (status == BlockStatus.IoError ? BlockStatus.Ok : status).Require("a read from the other copy");
            run.Unreadable |= status == BlockStatus.Ok ? 0 : 1UL << i;
        }
    }
}
