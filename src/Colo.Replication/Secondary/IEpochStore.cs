using Colo.Blocks;

namespace Colo.Replication;

public enum EpochPhase
{
    /// <summary>No epoch was recorded. There are no buffers.</summary>
    None,

    /// <summary>A resync is running. There are no buffers.</summary>
    Filling,

    /// <summary>A resync is running. The buffers preserve the content from before it.</summary>
    FillingOverOlder,

    /// <summary>The disk is complete, but there are no buffers. The volume keeps no checkpoints, or the last one was lost.</summary>
    Viewless,

    /// <summary>Active over hidden over secondary disk is the last checkpoint.</summary>
    Replicating,

    /// <summary>The replica was promoted to LastCheckpoint. The commit of the buffers must restart from the beginning.</summary>
    Committing,

    /// <summary>The secondary disk holds everything.</summary>
    Done,
}

/// <summary>Names the current checkpoint buffers and their meaning.</summary>
/// <param name="Epoch">The epoch that the next checkpoint closes. It is 0 only with <see cref="EpochPhase.None"/>.</param>
public sealed record EpochRecord(long Epoch, EpochPhase Phase)
{
    public static EpochRecord None { get; } = new(0, EpochPhase.None);

    public bool HasBuffers => Phase is EpochPhase.FillingOverOlder or EpochPhase.Replicating or EpochPhase.Committing;

    internal bool IsResync => Phase is EpochPhase.Filling or EpochPhase.FillingOverOlder;

    internal bool IsInSync => Phase is EpochPhase.Viewless or EpochPhase.Replicating;
}

/// <summary>The hidden and active disk of one epoch. Both start empty and have the secondary disk's length.</summary>
public sealed record EpochOverlays(long Epoch, IOverlayDevice Hidden, IOverlayDevice Active)
{
    public async Task<bool> TryFlushAsync()
    {
        try
        {
            return await Hidden.FlushAsync() == BlockStatus.Ok && await Active.FlushAsync() == BlockStatus.Ok;
        }
        catch (ObjectDisposedException)
        {
            // A checkpoint has replaced them.
            return false;
        }
    }
}

/// <summary>
/// Creates, opens and deletes overlay pairs, and stores the <see cref="EpochRecord"/>. Only <see cref="PrepareAsync"/>,
/// <see cref="DiscardAsync"/>, <see cref="IsInPlaceAsync"/>, <see cref="TryFlushAsync"/> and <see cref="DiskFitsWithoutBuffersAsync"/> may
/// overlap other calls. Failures throw IOException.
/// </summary>
public interface IEpochStore
{
    /// <summary>The buffers take their space from the pool of the secondary disk.</summary>
    bool IsInPool => false;

    /// <summary>For buffers in the pool: their space and the free space could fill every hole of the disk. False if unknown.</summary>
    ValueTask<bool> DiskFitsWithoutBuffersAsync() => new(false);

    /// <summary>False if a restart would not find this open pair, because its files were deleted or replaced.</summary>
    ValueTask<bool> IsInPlaceAsync(long epoch) => new(true);

    /// <summary>Does not block the caller's thread. After a failure, every later flush of that pair fails too.</summary>
    Task<bool> TryFlushAsync(EpochOverlays pair) => pair.TryFlushAsync();

    ValueTask<EpochRecord> ReadAsync();

    /// <summary>Called at the start. Deletes all other pairs. Null if the pair is missing or has lost writes, and for epoch 0.</summary>
    ValueTask<EpochOverlays?> OpenAsync(long epoch);

    /// <summary>Creates an empty pair, and replaces leftovers of an earlier attempt. It may be slow.</summary>
    ValueTask<EpochOverlays> PrepareAsync(long epoch);

    /// <summary>
    /// Stores the record. It must be quick (a rename), because writes are paused. The record must survive SIGKILL. It need not survive a
    /// power loss, because the pair does not. After a failure the store has the old or the new record.
    /// </summary>
    /// <exception cref="FileNotFoundException">The pair that the record names is gone. Nothing was stored.</exception>
    ValueTask CommitAsync(EpochRecord record);

    /// <summary>Closes a pair and removes its files. It is called when no request uses it any more.</summary>
    ValueTask DiscardAsync(EpochOverlays pair);
}
