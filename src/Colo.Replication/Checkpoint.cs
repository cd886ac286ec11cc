namespace Colo.Replication;

/// <summary>
/// Epoch is the one that was closed. Pause is how long writes were held, or zero if the link carries checkpoints. Total lasts until the
/// secondary's answer.
/// </summary>
public sealed record CheckpointReport(long Epoch, TimeSpan Pause, TimeSpan Total, DateTimeOffset When);

public enum CheckpointReason
{
    HighWater,

    /// <summary>The buffer is full: writes wait for the checkpoint, for a bounded time.</summary>
    BufferFull,
}

/// <summary><see cref="SecondaryReplica.UncheckpointedFor"/> in an epoch.</summary>
public sealed record CheckpointAge(long Epoch, int Seconds);
