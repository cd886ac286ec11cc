using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// Keeps the file of an interrupted fetch. Its grains are the snapshot's own content, so they stay right whatever happens to the chain.
public sealed partial class LayeredDisk
{
    /// <summary>The fetch that the <see cref="FetchNote"/> names.</summary>
    private volatile UnfinishedFetch? unfinishedFetch;

    /// <param name="ComparedBytes">Up to here, the grains that the file lacks are equal in the snapshot with the ID NewerId.</param>
    private sealed record UnfinishedFetch(Layer Layer, string NewerId = "", long ComparedBytes = 0);

    /// <summary>Returns the IDs of its files.</summary>
    private async Task<string[]> FindUnfinishedFetchAsync()
    {
        if (await FetchNote.ReadAsync(files) is not { } snapshot || Find(snapshot.Id) is not null)
        {
            return [];
        }

        unfinishedFetch = new(new(snapshot, SnapshotStage.Fetching));
        return [FetchNote.Id, snapshot.Id];
    }

    /// <summary>Gives the layer its file. Returns the offset at which the fetch continues.</summary>
    private async Task<long> ResumeFetchAsync(Layer layer, Layer newer)
    {
        if (unfinishedFetch is { } former && former.Layer.Id == layer.Id && await TryReopenAsync(layer) is { } file)
        {
            layer.File = file;
            return former.NewerId == newer.Id ? former.ComparedBytes : 0;
        }

        await ChangeAsync(async () =>
        {
            await DiscardUnfinishedFetchAsync();

            // A former attempt may have stored the layer as complete before it failed. Its file is about to be emptied.
            await StoreAsync(chain);
        });
        layer.File = await LayerFile.CreateAsync(files, layer.Snapshot);
        unfinishedFetch = new(layer);
        await FetchNote.WriteAsync(files, layer.Snapshot);
        return 0;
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

    private async Task SuspendFetchAsync(UnfinishedFetch progress)
    {
        await using LayerFile file = progress.Layer.File!;
        bool isDurable = await file.FlushAsync() == BlockStatus.Ok && file.FlushFailure == BlockStatus.Ok;
        unfinishedFetch = isDurable ? progress : new(progress.Layer);
    }

    /// <summary>The caller holds <see cref="changing"/>, and the file is closed.</summary>
    private async Task DiscardUnfinishedFetchAsync()
    {
        if (unfinishedFetch is { } former)
        {
            await files.DeleteAsync(former.Layer.Id);
            await ForgetUnfinishedFetchAsync();
        }
    }

    private async Task ForgetUnfinishedFetchAsync()
    {
        await files.DeleteAsync(FetchNote.Id);
        unfinishedFetch = null;
    }
}
