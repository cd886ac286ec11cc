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

// Copies a snapshot from another copy. Its layer gets the grains in which it differs from the next newer snapshot of this copy.
public sealed partial class LayeredDisk
{
    private Task fetching = Task.CompletedTask;
    private volatile Layer? fetched;
    private CancellationTokenSource? fetchStop;

    /// <summary>No fetch starts while a removal may delete the file of an unfinished one.</summary>
    private int removals;

    /// <summary>Completes when the last fetch has ended, with or without success.</summary>
    internal Task Fetched => fetching;

    /// <summary>Fetches the snapshot in the background, or its bad grains if this copy has it. Does nothing while a fetch runs.</summary>
    /// <param name="commonId">A snapshot that both copies have, or null.</param>
    /// <param name="nodes">Those of the source. The snapshot's report names them if they cannot repair it.</param>
    public void StartFetch(SnapshotIdentity snapshot, string? commonId, SnapshotSource source, IReadOnlyList<string> nodes)
    {
        lock (guard)
        {
            if (fetched is null && removals == 0 && !IsReadOnly && !closing.IsCancellationRequested)
            {
                Layer layer = fetched = Find(snapshot.Id) ?? new(snapshot, SnapshotStage.Fetching);
                CancellationTokenSource stop = fetchStop = CancellationTokenSource.CreateLinkedTokenSource(closing.Token);
                fetching = Task.Run(() => FetchOrPauseAsync(layer, commonId, source, nodes, stop), CancellationToken.None);
            }
        }
    }

    private async Task CancelFetchOfAsync(string id)
    {
        Task stopped;
        lock (guard)
        {
            if (fetched?.Id != id && unfinishedFetch?.Layer.Id != id)
            {
                return;
            }

            Interlocked.Increment(ref removals);
            stopped = fetched?.Id == id ? Task.WhenAll(fetchStop!.CancelAsync(), fetching) : Task.CompletedTask;
        }

        try
        {
            await stopped;
            await ChangeAsync(() => unfinishedFetch?.Layer.Id == id ? DiscardUnfinishedFetchAsync() : Task.CompletedTask);
        }
        finally
        {
            Interlocked.Decrement(ref removals);
        }
    }

    /// <summary>The control plane sees a failure during the pause, and starts the fetch again after it.</summary>
    private async Task FetchOrPauseAsync(
        Layer layer, string? commonId, SnapshotSource source, IReadOnlyList<string> nodes, CancellationTokenSource stop)
    {
        try
        {
            await (layer.Stage == SnapshotStage.Fetching
                ? FetchAsync(layer, commonId, source, stop.Token)
                : RepairAsync(await RequireCompleteAsync(layer.Id), source, nodes, stop.Token));
        }
        catch (Exception e)
        {
            layer.Failure = e.Message;
            await Task.Delay(RetryPause, time, stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        lock (guard)
        {
            (fetched, fetchStop, layer.Failure) = (null, null, "");
            stop.Dispose();
        }
    }

    private async Task FetchAsync(Layer layer, string? commonId, SnapshotSource source, CancellationToken token)
    {
        Layer newer = await RequireCompleteAsync(
            Array.Find(chain, each => each.Stage == SnapshotStage.Complete && each.Snapshot.IsNewerThan(layer.Snapshot))?.Id
            ?? throw new VolumeFaultException(VolumeFaultKind.Precondition, "this copy has no newer snapshot"));
        await (room?.RequireForFetchAsync() ?? Task.CompletedTask);
        await using IBlockDevice remote = await OpenSourceAsync(source, layer, changesSince: null, token);
        DirtyBitmap suspects = await SuspectsAsync(layer, newer, commonId, source, remote, token);
        long at = 0;
        try
        {
            at = await ResumeFetchAsync(layer, newer);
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
            await InsertAsync(layer, newer, token);
        }
        catch when (layer.File is not null && !chain.Contains(layer))
        {
            await SuspendFetchAsync(new(layer, newer.Id, at));
            throw;
        }
    }

    /// <summary>The grains in which the fetched snapshot may differ from the newer one.</summary>
    private async Task<DirtyBitmap> SuspectsAsync(
        Layer layer, Layer newer, string? commonId, SnapshotSource source, IBlockDevice remote, CancellationToken token)
    {
        DirtyBitmap suspects = new(layer.LengthBytes, GrainBytes);
        await using IBlockDevice? remoteChanges = commonId is null ? null : await OpenSourceAsync(source, layer, commonId, token);
        IBlockDevice own = commonId is null ? new SnapshotDevice(this, newer) : new BitmapDevice(await ChangesAsync(newer.Id, commonId));
        foreach (IBlockDevice side in (IBlockDevice[])[remoteChanges ?? remote, own])
        {
            await foreach (BlockRange range in side.DataRangesAsync(new(0, layer.LengthBytes)).WithCancellation(token))
            {
                suspects.Set(range);
            }
        }

        AddWithin(suspects, DamageOf(newer).Select(grain => new BlockRange(grain * GrainBytes, 1)));
        return suspects;
    }

    private static async Task<IBlockDevice> OpenSourceAsync(
        SnapshotSource source, Layer layer, string? changesSince, CancellationToken token)
    {
        IBlockDevice device = await source(changesSince, token);
        if (device.LengthBytes == layer.LengthBytes)
        {
            return device;
        }

        await device.DisposeAsync();
        throw new IOException($"the other copy offers {device.LengthBytes} bytes for a snapshot of {layer.LengthBytes}");
    }

    private async Task CopyDifferencesAsync(LayerFile file, Layer newer, IBlockDevice remote, BlockRange range)
    {
        using Run theirs = new(range), ours = new(range);
        await ReadRemoteAsync(remote, theirs);
        (await ReadSnapshotAsync(newer, ours)).Require($"a read of the snapshot {newer.Id}");
        ulong different = 0;
        for (int i = 0; i < theirs.Count; i++)
        {
            bool isSame =
                ours.IsReadable(i) && theirs.IsReadable(i) && ours.Exact(i, i + 1).Span.SequenceEqual(theirs.Exact(i, i + 1).Span);
            different |= isSame ? 0 : 1UL << i;
        }

        (await SaveAsync(file, theirs, different, room)).Require("saving blocks in the new layer");
        (file.UnflushedGrains >= GrainsPerFlush ? await file.FlushAsync() : BlockStatus.Ok).Require("a flush of the new layer");
    }

    /// <summary>Marks the grains that no copy can read. A layer stores them as unreadable, so that its fetch ends.</summary>
    private static async Task ReadRemoteAsync(IBlockDevice remote, Run run)
    {
        BlockStatus whole = await remote.ReadAsync(run.Range.Offset, run.Exact(0, run.Count));
        for (int i = 0; i < run.Count && whole != BlockStatus.Ok; i++)
        {
            BlockStatus status = whole == BlockStatus.IoError ? await remote.ReadAsync(run.OffsetOf(i), run.Exact(i, i + 1)) : whole;
            (status == BlockStatus.IoError ? BlockStatus.Ok : status).Require("a read from the other copy");
            run.Unreadable |= status == BlockStatus.Ok ? 0 : 1UL << i;
        }
    }

    private async Task InsertAsync(Layer layer, Layer newer, CancellationToken token)
    {
        await merging.WaitAsync(token);
        try
        {
            await (OlderThan(newer) is { } unopened ? OpenLayersAsync(unopened) : Task.CompletedTask);
            await RequireCompleteAsync(newer.Id);
            if (OlderThan(newer) is { } older)
            {
                foreach (BlockRange[] batch in BatchesOf(layer.File!.Durable))
                {
                    await (room?.RequireForFetchAsync() ?? Task.CompletedTask);
                    await TakeOverAsync(older, batch, room, token);
                }
            }

            await ChangeAsync(async () =>
            {
                token.ThrowIfCancellationRequested();
                int at = chain.Length < MaxLayers ? Array.IndexOf(chain, newer)
                    : throw new IOException($"this copy has {MaxLayers} layers");
                await ForgetUnfinishedFetchAsync();
                await AddAsync(layer, [.. chain[..at], layer, .. chain[at..]], isComplete: true);
                layer.Stage = SnapshotStage.Complete;
            });
        }
        finally
        {
            merging.Release();
        }
    }

    private async Task RepairAsync(Layer layer, SnapshotSource source, IReadOnlyList<string> nodes, CancellationToken token)
    {
        await RecheckAsync();
        DirtyBitmap bad = BitmapOf(layer, DamageOf(layer));
        IBlockDevice remote = await OpenSourceAsync(source, layer, changesSince: null, token);
        await using RedundantDevice both = new(remote, [_ => Task.FromResult<IBlockDevice?>(new SnapshotDevice(this, layer))], token);
        List<long> lost = [];
        for (long at = 0; bad.TryFindSet(at, out BlockRange range, RunBytes); at = range.End)
        {
            token.ThrowIfCancellationRequested();
            using Run run = new(range);
            await ReadRemoteAsync(both, run);
            (await ReplaceAsync(layer, run)).Require("the repair of the layer");
            lost.AddRange(Enumerable.Range(0, run.Count).Where(i => !run.IsReadable(i)).Select(i => run.FirstGrain + i));
        }

        layer.Unrepaired = new([.. lost], nodes);
    }

    /// <summary>Durably stores other content for these grains. The older snapshots that lack them read it too.</summary>
    /// <remarks>The run's unreadable grains stay as they are.</remarks>
    private async ValueTask<BlockStatus> ReplaceAsync(Layer layer, Run run)
    {
        using Scope inside = await users.EnterScopeAsync();
        using RangeLock.Held held = await grains.AcquireAsync(run.Range);
        BlockStatus status = layer.Stage == SnapshotStage.Complete && !closing.IsCancellationRequested
            ? await SaveAsync(layer.File!, run, ~run.Unreadable, room, replaces: true)
            : BlockStatus.Shutdown;
        return status == BlockStatus.Ok ? await FlushAsync(layer.File!) : status;
    }
}
