namespace Colo.Replication;

/// <summary>A completed checkpoint.</summary>
/// <param name="Epoch">The epoch that it closed.</param>
/// <param name="Pause">How long guest writes (primary) or forwards (secondary) were held. Zero if the link carries checkpoints.</param>
/// <param name="Total">Time from the call to the secondary's answer.</param>
/// <param name="When">When it completed.</param>
public sealed record CheckpointReport(long Epoch, TimeSpan Pause, TimeSpan Total, DateTimeOffset When);

public enum CheckpointReason
{
    /// <summary>The buffer is filled to its high-water mark.</summary>
    HighWater,

    /// <summary>The buffer is full: writes wait for the checkpoint, for a bounded time.</summary>
    BufferFull,
}
