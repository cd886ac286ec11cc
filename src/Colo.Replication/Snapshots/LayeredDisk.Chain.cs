using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// Adds and removes layers. The stored list changes first, and the chain follows.
public sealed partial class LayeredDisk
{
    /// <summary>The largest spec.snapshots.maxCount, and room for temporary layers and those that are being removed.</summary>
    public const int MaxLayers = 80;

    /// <summary>Serializes the changes of the stored list and of the chain.</summary>
    private readonly SemaphoreSlim changing = new(1);

    /// <summary>Held while a layer takes over grains from its newer neighbour, so that the neighbour stays the same.</summary>
    private readonly SemaphoreSlim merging = new(1);
    private readonly Lock guard = new();
    private Task maintaining = Task.CompletedTask;
    private bool isMaintaining;

    /// <summary>The first step of a snapshot. It adds an empty layer, which gets no writes yet.</summary>
    public async Task PrepareAsync(SnapshotIdentity wanted)
    {
        await ((wanted.IsTemporary ? room?.RequireForFetchAsync() : room?.RequireForSnapshotAsync()) ?? Task.CompletedTask);
        await ChangeAsync(async () =>
        {
            bool isFetched = unfinished.Layer?.Id == wanted.Id || fetcher.Current?.Id == wanted.Id;
            if (chain.Length >= MaxLayers || Find(wanted.Id) is not null || isFetched || IsReadOnly)
            {
                throw new VolumeFaultException(
                    VolumeFaultKind.Precondition, $"this copy cannot add the layer {wanted.Id} to its {chain.Length} layers now");
            }

            Layer layer = new(new(wanted) { SizeBytes = LengthBytes }, SnapshotStage.Cutting);
            layer.File = await LayerFile.CreateAsync(files, layer.Snapshot);
            await AddAsync(layer, [.. chain, layer], isComplete: false);
            foreach (Layer abandoned in chain[..^1].Where(each => each.Stage == SnapshotStage.Cutting))
            {
                abandoned.Stage = SnapshotStage.Removing;
            }
        });
        Maintain();
    }

    /// <summary>Fixes the snapshot's content. No write may be in flight. False unless that layer was prepared last.</summary>
    public bool TrySwitch(string id)
    {
        lock (guard)
        {
            if (chain is not [.., { Stage: SnapshotStage.Cutting } prepared] || prepared.Id != id || target == prepared
                || !Bugs.Check(prepared.File is { Durable.CountSet: 0, UnflushedGrains: 0 }, "a layer is empty at its cut"))
            {
                return false;
            }

            target = prepared;
            return true;
        }
    }

    /// <summary>The last step of a snapshot. The flush comes first, because it reads the unchanged grains from the disk.</summary>
    public async Task<SnapshotIdentity> CompleteAsync(string id)
    {
        Layer layer = RequireSwitched();
        (await FlushAsync()).Require("the flush of the disk");
        await ChangeAsync(() => StoreStageAsync(RequireSwitched(), SnapshotStage.Complete));
        return layer.Snapshot;

        Layer RequireSwitched() => target is { Stage: SnapshotStage.Cutting } switched && switched.Id == id
            ? switched
            : throw new VolumeFaultException(VolumeFaultKind.Precondition, $"this copy has not switched to the layer {id}");
    }

    /// <summary>Gives up a snapshot for good. Its space is freed in the background.</summary>
    /// <param name="onlyIfCutting">Keeps a snapshot that was completed meanwhile.</param>
    public async Task RemoveAsync(string id, bool onlyIfCutting = false)
    {
        await (onlyIfCutting ? Task.CompletedTask : fetcher.CancelAsync(id));
        await ChangeAsync(() => Find(id) is { } layer && (!onlyIfCutting || layer.Stage == SnapshotStage.Cutting)
            ? StoreStageAsync(layer, SnapshotStage.Removing)
            : Task.CompletedTask);
        Maintain();
    }

    /// <summary>Fetches the snapshot in the background, or its bad grains if this copy has it. Does nothing while a fetch runs.</summary>
    /// <param name="commonId">A snapshot that both copies have, or null.</param>
    /// <param name="nodes">Those of the source. The snapshot's report names them if they cannot repair it.</param>
    public void StartFetch(SnapshotIdentity snapshot, string? commonId, SnapshotSource source, IReadOnlyList<string> nodes)
    {
        if (!IsReadOnly)
        {
            fetcher.Start(snapshot, commonId, source, nodes);
        }
    }

    internal Task Fetched => fetcher.Ended;

    /// <summary>Completes when the layers are open, and those that were given up are gone.</summary>
    internal Task Maintained => maintaining;

    IReadOnlyList<Layer> IFetchOwner.Layers => chain;

    Task IFetchOwner.ChangeAsync(Func<Task> change, bool rewritesList) => ChangeAsync(async () =>
    {
        await change();
        await (rewritesList ? StoreAsync(chain) : Task.CompletedTask);
    });

    async Task IFetchOwner.InsertAsync(Layer layer, Layer newer, CancellationToken token)
    {
        using Scope locked = await merging.LockAsync(token);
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
            await unfinished.ForgetAsync();
            await AddAsync(layer, [.. chain[..at], layer, .. chain[at..]], isComplete: true);
            layer.Stage = SnapshotStage.Complete;
        });
    }

    private Layer? Find(string id) => Array.Find(chain, layer => layer.Id == id);

    private async Task ChangeAsync(Func<Task> change)
    {
        using Scope locked = await changing.LockAsync();

        // Another instance may own the files by now.
        await (closing.IsCancellationRequested
            ? throw new VolumeFaultException(VolumeFaultKind.Unavailable, "the replica is being closed")
            : change());
    }

    private Task StoreAsync(IEnumerable<Layer> layers, Layer? changed = null, bool isComplete = false) =>
        list.StoreAsync([.. layers.Select(layer => layer.ToStored(layer == changed ? isComplete : layer.Stage == SnapshotStage.Complete))]);

    private async Task StoreStageAsync(Layer layer, SnapshotStage stage)
    {
        Bugs.Assert(stage == SnapshotStage.Removing || layer == target, "only the layer that gets the writes is completed");
        Bugs.Assert(stage == SnapshotStage.Removing || layer.Stage == SnapshotStage.Cutting, "a snapshot that was given up never returns");
        await StoreAsync(chain, layer, stage == SnapshotStage.Complete);
        lock (guard)
        {
            layer.Stage = stage;
        }
    }

    /// <summary>After a failure the list may name the layer all the same. So its file stays until the next open.</summary>
    private async Task AddAsync(Layer layer, Layer[] next, bool isComplete)
    {
        try
        {
            Bugs.Assert(Find(layer.Id) is null, "a snapshot has one layer");
            Bugs.Assert(next.Where(each => each != layer).SequenceEqual(chain), "the layers keep their order");
            Bugs.Assert(isComplete != (next[^1] == layer), "a new layer is the newest, and a fetched one is not");
            Bugs.Assert(layer.File!.UnflushedGrains == 0, "a layer is durable before the list names it");
            await StoreAsync(next, layer, isComplete);
            chain = next;
        }
        catch
        {
            await layer.File!.AbandonAsync();
            layer.File = null;
            throw;
        }
    }

    /// <summary>Opens the layers from the newest down to this one. It may be given up afterwards, if a file is lost.</summary>
    private Task OpenLayersAsync(Layer oldest) => oldest.File is not null ? Task.CompletedTask : ChangeAsync(async () =>
    {
        for (int i = chain.Length - 1; i >= 0 && i >= Array.IndexOf(chain, oldest) && chain.Contains(oldest); i--)
        {
            if ((chain[i].File ??= await LayerFile.OpenAsync(files, chain[i].Snapshot, IsReadOnly)) is null)
            {
                Lost?.Invoke(chain[i].Id);
                await DropAsync(chain[..(i + 1)]);
                return;
            }
        }
    });

    private void Maintain()
    {
        lock (guard)
        {
            if (!isMaintaining && !IsReadOnly && !closing.IsCancellationRequested && NextToMaintain() is not null)
            {
                isMaintaining = true;
                maintaining = Task.Run(MaintainAsync, CancellationToken.None);
            }
        }
    }

    /// <summary>The oldest removal comes first. It may be a plain deletion, which makes room for the others.</summary>
    private Layer? NextToMaintain() =>
        Array.Find(chain, layer => layer.Stage == SnapshotStage.Removing) ?? Array.FindLast(chain, layer => layer.File is null);

    private async Task MaintainAsync()
    {
        while (TakeNext() is { } layer)
        {
            try
            {
                await (layer.Stage == SnapshotStage.Removing ? MergeAwayAsync(layer) : OpenLayersAsync(layer));
                layer.Failure = "";
            }
            catch (Exception e)
            {
                // The snapshots stay as they are, and the disk keeps serving. The list of snapshots reports the failure.
                layer.Failure = e.Message;
                await Task.Delay(Layer.RetryPause, time, closing.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        Layer? TakeNext()
        {
            lock (guard)
            {
                Layer? next = closing.IsCancellationRequested ? null : NextToMaintain();
                isMaintaining = next is not null;
                return next;
            }
        }
    }

    private async Task MergeAwayAsync(Layer layer)
    {
        using Scope locked = await merging.LockAsync(closing.Token);
        if (OlderThan(layer) is { } older)
        {
            await OpenLayersAsync(older);
        }

        if (OlderThan(layer) is { } heir)
        {
            await WithoutUsersAsync(() => target = target == layer ? heir : target);
            (await FlushAsync(layer.File!)).Require($"a flush of the layer {layer.Id}");
            await MoveGrainsAsync(layer.File!, heir);
        }

        await ChangeAsync(() => DropAsync([layer]));
    }

    private Layer? OlderThan(Layer layer) => chain is var layers && Array.IndexOf(layers, layer) is > 0 and var at ? layers[at - 1] : null;

    /// <summary>Frees each batch as soon as the heir has it. So a removal needs no room, however large its layer is.</summary>
    private async Task MoveGrainsAsync(LayerFile removed, Layer heir)
    {
        BlockRange[] moved = [];
        ResyncThrottle throttle = new(() => Volatile.Read(ref writeCount) + Pool.Requests, new(bytesPerSecond: 0), time);
        try
        {
            foreach (BlockRange[] batch in BatchesOf(removed.Durable))
            {
                long began = time.GetTimestamp();
                await removed.DiscardAsync(moved, heir.File!.Durable);
                await TakeOverAsync(heir, batch, limit: null, closing.Token);
                moved = batch;
                await throttle.PauseAsync(bytes: 0, time.GetElapsedTime(began), closing.Token);
            }
        }
        catch (VolumeFaultException e) when (e.Kind == VolumeFaultKind.Exhausted)
        {
            // The file system is full. The grains that both layers have make room for the next attempt.
            await FlushAsync(heir.File!);
            foreach (BlockRange[] batch in BatchesOf(removed.Durable))
            {
                closing.Token.ThrowIfCancellationRequested();
                await removed.DiscardAsync(batch, heir.File!.Durable);
            }

            throw;
        }
    }

    /// <summary>Groups the runs that share a flush. The last batch may be empty.</summary>
    private static IEnumerable<BlockRange[]> BatchesOf(DirtyBitmap wanted)
    {
        List<BlockRange> batch = [];
        for (long at = 0, bytes = 0; wanted.TryFindSet(at, out BlockRange run, LayerLayout.RunBytes); at = run.End)
        {
            batch.Add(run);
            bytes += run.Length;
            if (bytes >= Layer.GrainsPerFlush * LayerLayout.GrainBytes)
            {
                yield return [.. batch];
                (batch, bytes) = ([], 0);
            }
        }

        yield return [.. batch];
    }

    /// <summary>Makes a layer independent of what the newer ones hold for these grains.</summary>
    private async Task TakeOverAsync(Layer layer, BlockRange[] batch, ILayerRoom? limit, CancellationToken token)
    {
        foreach (BlockRange run in batch)
        {
            token.ThrowIfCancellationRequested();
            using Scope inside = await users.EnterScopeAsync();
            (await PreserveAsync(layer, run, limit)).Require($"saving blocks in the layer {layer.Id}");
        }

        (await FlushAsync(layer.File!)).Require($"a flush of the layer {layer.Id}");
        Bugs.Assert(batch.All(layer.HasDurably), "a layer has its grains durably before its newer neighbour changes");
    }

    /// <summary>No remaining layer may depend on these. The caller holds <see cref="changing"/>.</summary>
    private async Task DropAsync(Layer[] dropped)
    {
        Layer[] rest = [.. chain.Except(dropped)];
        Bugs.Assert(!dropped.Contains(target) || dropped.Contains(chain[0]), "an older layer takes over the writes of a dropped one");
        await (IsReadOnly ? Task.CompletedTask : StoreAsync(rest));
        await WithoutUsersAsync(() =>
        {
            (chain, target) = (rest, dropped.Contains(target) ? null : target);
            Array.ForEach(dropped, layer => layer.Stage = SnapshotStage.Removing);
        });
        foreach (Layer layer in dropped)
        {
            await (layer.File?.AbandonAsync() ?? ValueTask.CompletedTask);
            await (IsReadOnly ? Task.CompletedTask : files.DeleteAsync(layer.Id));
        }
    }

    private async Task WithoutUsersAsync(Action change)
    {
        using Scope paused = users.HoldScope();
        await users.DrainAsync();
        lock (guard)
        {
            change();
        }
    }
}
