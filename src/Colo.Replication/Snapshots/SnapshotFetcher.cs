using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>What a fetch needs of its <see cref="LayeredDisk"/>.</summary>
internal interface IFetchOwner
{
    /// <summary>Oldest first.</summary>
    IReadOnlyList<Layer> Layers { get; }

    /// <exception cref="VolumeFaultException">This copy lacks the snapshot.</exception>
    Task<IOpenSnapshot> OpenAsync(string id);

    Task<DirtyBitmap> ChangesAsync(string id, string? otherId);

    /// <summary>Reads the damaged grains of all snapshots again.</summary>
    Task RecheckAsync();

    /// <summary>No other change of the layers' files runs meanwhile.</summary>
    Task ChangeAsync(Func<Task> change, bool rewritesList);

    /// <summary>Puts a flushed layer into the chain, before the one that it was compared with.</summary>
    Task InsertAsync(Layer layer, Layer newer, CancellationToken token);
}

/// <summary>Runs one <see cref="SnapshotFetch"/> at a time in the background.</summary>
internal sealed class SnapshotFetcher(
    IFetchOwner disk, UnfinishedFetch unfinished, ILayerRoom? room, TimeProvider time, CancellationToken closing)
{
    private readonly Lock guard = new();
    private volatile Layer? current;
    private CancellationTokenSource? currentStop;

    /// <summary>No fetch starts while a removal may delete the file of an unfinished one.</summary>
    private int removals;

    public Layer? Current => current;

    /// <summary>Completes when the last fetch has ended, with or without success.</summary>
    public Task Ended { get; private set; } = Task.CompletedTask;

    public void Start(SnapshotIdentity snapshot, string? commonId, SnapshotSource source, IReadOnlyList<string> nodes)
    {
        lock (guard)
        {
            if (current is null && removals == 0 && !closing.IsCancellationRequested)
            {
                Layer layer = current = disk.Layers.FirstOrDefault(each => each.Id == snapshot.Id) ?? new(snapshot, SnapshotStage.Fetching);
                CancellationTokenSource stop = currentStop = CancellationTokenSource.CreateLinkedTokenSource(closing);
                SnapshotFetch fetch = new(disk, layer, source, room, stop.Token);
                Task AttemptAsync() =>
                    layer.Stage == SnapshotStage.Fetching ? fetch.CopyAsync(commonId, unfinished) : fetch.RepairAsync(nodes);
                Ended = Task.Run(() => RunAsync(layer, AttemptAsync, stop), CancellationToken.None);
            }
        }
    }

    /// <summary>Ends the fetch of this snapshot, and deletes what it has written.</summary>
    public async Task CancelAsync(string id)
    {
        Task stopped;
        lock (guard)
        {
            if (current?.Id != id && unfinished.Layer?.Id != id)
            {
                return;
            }

            Interlocked.Increment(ref removals);
            stopped = current?.Id == id ? Task.WhenAll(currentStop!.CancelAsync(), Ended) : Task.CompletedTask;
        }

        try
        {
            await stopped;
            await disk.ChangeAsync(() => unfinished.Layer?.Id == id ? unfinished.DiscardAsync() : Task.CompletedTask, rewritesList: false);
        }
        finally
        {
            Interlocked.Decrement(ref removals);
        }
    }

    /// <summary>The control plane sees a failure during the pause, and starts the fetch again after it.</summary>
    private async Task RunAsync(Layer layer, Func<Task> attempt, CancellationTokenSource stop)
    {
        try
        {
            await attempt();
        }
        catch (Exception e)
        {
            layer.Failure = e.Message;
            await Task.Delay(Layer.RetryPause, time, stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        lock (guard)
        {
            (current, currentStop, layer.Failure) = (null, null, "");
            stop.Dispose();
        }
    }
}
