using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Keeps the file of an interrupted fetch. Its grains are the snapshot's own content, so they stay right whatever happens to the chain.
/// </summary>
internal sealed class UnfinishedFetch(IFetchOwner disk, ILayerFiles files)
{
    private volatile Progress? progress;

    /// <summary>The layer that the <see cref="FetchNote"/> names.</summary>
    public Layer? Layer => progress?.Layer;

    /// <summary>Returns the IDs of its files.</summary>
    public async Task<string[]> LoadAsync()
    {
        if (await FetchNote.ReadAsync(files) is not { } snapshot || disk.Layers.Any(layer => layer.Id == snapshot.Id))
        {
            return [];
        }

        progress = new(new(snapshot, SnapshotStage.Fetching));
        return [FetchNote.Id, snapshot.Id];
    }

    /// <summary>Gives the layer its file. Returns the offset at which the fetch continues.</summary>
    public async Task<long> ResumeAsync(Layer layer, string newerId)
    {
        if (progress is { } former && former.Layer.Id == layer.Id && await TryReopenAsync(layer) is { } file)
        {
            layer.File = file;
            return former.NewerId == newerId ? former.ComparedBytes : 0;
        }

        // A former attempt may have stored the layer as complete before it failed. Its file is about to be emptied.
        await disk.ChangeAsync(DiscardAsync, rewritesList: true);
        layer.File = await LayerFile.CreateAsync(files, layer.Snapshot);
        progress = new(layer);
        await FetchNote.WriteAsync(files, layer.Snapshot);
        return 0;
    }

    public async Task SuspendAsync(Layer layer, string newerId, long comparedBytes)
    {
        await using LayerFile file = layer.File!;
        bool isDurable = await file.FlushAsync() == BlockStatus.Ok && file.FlushFailure == BlockStatus.Ok;
        progress = isDurable ? new(layer, newerId, comparedBytes) : new(layer);
    }

    /// <summary>Call it within <see cref="IFetchOwner.ChangeAsync"/>, when the file is closed.</summary>
    public async Task DiscardAsync()
    {
        if (progress is { } former)
        {
            await files.DeleteAsync(former.Layer.Id);
            await ForgetAsync();
        }
    }

    public async Task ForgetAsync()
    {
        await files.DeleteAsync(FetchNote.Id);
        progress = null;
    }

    private async Task<LayerFile?> TryReopenAsync(Layer layer)
    {
        try
        {
            return await LayerFile.OpenAsync(files, layer.Snapshot, isReadOnly: false);
        }
        catch (IOException)
        {
            // A bad sector in this file must not fail every attempt.
            return null;
        }
    }

    /// <param name="ComparedBytes">Up to here, the grains that the file lacks are equal in the snapshot with the ID NewerId.</param>
    private sealed record Progress(Layer Layer, string NewerId = "", long ComparedBytes = 0);
}
